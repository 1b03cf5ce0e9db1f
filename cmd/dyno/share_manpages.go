package main

import (
	"os"
	"path/filepath"
	"strings"

	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// newShareCommand returns the hidden command that `make install` and the packaging script run. It generates the man
// pages and the shell completions from the command tree.
func newShareCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "share DIR",
		Short:   "Write man pages and shell completions to DIR, in the layout of /usr/share",
		Example: "  dyno share ~/.local/share",
		Hidden:  true,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usageError("share needs one directory, such as ~/.local/share")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := writeShare(cmd.Root(), args[0]); err != nil {
				return exitcode.Errorf(exitcode.Unavailable, "failed to write man pages and completions: %w", err)
			}
			return nil
		},
	}
}

func writeShare(root *cobra.Command, dir string) error {
	for name, write := range map[string]func(string) error{
		"bash-completion/completions/dyno":    func(f string) error { return root.GenBashCompletionFileV2(f, true) },
		"zsh/site-functions/_dyno":            root.GenZshCompletionFile,
		"fish/vendor_completions.d/dyno.fish": func(f string) error { return root.GenFishCompletionFile(f, true) },
		"man/man1/dyno.1":                     func(f string) error { return writeManPages(root, filepath.Dir(f)) },
	} {
		name = filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := write(name); err != nil {
			return err
		}
	}
	return nil
}

// writeManPages writes a page for each command and each help topic.
func writeManPages(root *cobra.Command, dir string) error {
	root.InitDefaultVersionFlag() // cobra adds this flag only when the command runs
	escapeHelp(root)
	header := &doc.GenManHeader{Source: "dyno", Manual: "dyno"}
	for _, c := range root.Commands() {
		if c.IsAdditionalHelpTopicCommand() { // the tree of the root omits the topics
			if err := doc.GenManTree(c, header, dir); err != nil {
				return err
			}
		}
	}
	return doc.GenManTree(root, header, dir)
}

// markdown escapes the characters that the man page generator would interpret as Markdown.
var markdown = strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "<", `\<`, "[", `\[`, "`", "\\`")

// escapeHelp prepares the help texts of cmd and its subcommands for the man page generator, which reads Markdown. It
// escapes ordinary text and turns indented lines into code blocks.
func escapeHelp(cmd *cobra.Command) {
	cmd.DisableAutoGenTag = true
	var page strings.Builder
	indented := false
	for line := range strings.Lines(cmd.Long) {
		if was := indented; was != strings.HasPrefix(line, "  ") {
			indented = !was
			page.WriteString("\n")
		}
		if indented {
			page.WriteString("  " + line) // four spaces start a code block
		} else {
			page.WriteString(markdown.Replace(line))
		}
	}
	cmd.Long = page.String()
	for _, c := range cmd.Commands() {
		escapeHelp(c)
	}
}
