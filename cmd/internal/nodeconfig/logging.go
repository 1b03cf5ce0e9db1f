package nodeconfig

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"strings"

	"dyno/cmd/internal/exitcode"
)

// FormatJSON is the log format with one JSON object per line.
const FormatJSON = "json"

func parseLogLevel(name string) (slog.Level, error) {
	level, ok := map[string]slog.Level{
		"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "warning": slog.LevelWarn,
		"error": slog.LevelError,
	}[strings.ToLower(cmp.Or(name, "info"))]
	if !ok {
		return 0, exitcode.Errorf(exitcode.Usage, "log level %q: want debug, info, warn or error", name)
	}
	return level, nil
}

func checkLogFormat(format string) error {
	if format != "" && format != "text" && format != FormatJSON {
		return exitcode.Errorf(exitcode.Usage, "log format %q: want text or json", format)
	}
	return nil
}

// NewLogger returns a logger that writes to w. An empty level means info, and an empty format means text.
func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	least, err := parseLogLevel(level)
	if err := cmp.Or(err, checkLogFormat(format)); err != nil {
		return nil, err
	}
	if format == FormatJSON {
		return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: least, ReplaceAttr: jsonAttr})), nil
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: least})), nil
}

// jsonAttr gives an attribute the text that it has in the text format, if JSON would show a duration as nanoseconds, an
// id as an array, or a nested error as an empty object. It also keeps the cluster's level from hiding the log level.
func jsonAttr(_ []string, a slog.Attr) slog.Attr {
	if _, isLogLevel := a.Value.Any().(slog.Level); a.Key == slog.LevelKey && !isLogLevel {
		a.Key = "cluster_level"
	}
	_, hasName := a.Value.Any().(fmt.Stringer)
	if a.Value.Kind() != slog.KindTime && (hasName || reflect.ValueOf(a.Value.Any()).Kind() == reflect.Struct) {
		a.Value = slog.StringValue(fmt.Sprintf("%+v", a.Value.Any()))
	}
	return a
}
