//go:build linux

package main

import (
	"errors"
	"io"
	"log/slog"

	"dyno/cmd/internal/nodeconfig"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"
)

func addLogFlags(cmd *cobra.Command, level, format *string) {
	f := cmd.Flags()
	f.StringVar(level, "log-level", "", "least severe messages to log: debug, info, warn or error (default info)")
	f.StringVar(format, "log-format", "", "format of the log: text, or json for one object per line (default text)")
}

// withLogger calls run with a logger for standard error. The logger also receives the output of libraries that use
// package log, such as net/http. In the JSON format, it also receives gRPC's errors and the error that run returns, so
// that every line is JSON.
func withLogger(cmd *cobra.Command, level, format string, run func(*slog.Logger) error) error {
	log, err := nodeconfig.NewLogger(cmd.ErrOrStderr(), level, format)
	if err != nil {
		return err
	}
	slog.SetLogLoggerLevel(slog.LevelWarn)
	slog.SetDefault(log)
	if format != nodeconfig.FormatJSON {
		return run(log)
	}
	grpcErrors := slog.NewLogLogger(log.Handler(), slog.LevelError).Writer()
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, grpcErrors))
	switch err = run(log); {
	case err == nil:
		return nil
	case errors.Is(err, errRemoved):
		log.Warn("exiting", "err", oneLine(err))
	default:
		log.Error("exiting", "err", oneLine(err))
	}
	return loggedError{err}
}
