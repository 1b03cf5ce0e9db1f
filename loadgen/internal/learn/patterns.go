package learn

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// isPattern reports whether a text has a wildcard. The name of a topic cannot have one.
func isPattern(text string) bool { return strings.ContainsAny(text, "*?[") }

// matches reports whether a pattern selects a topic. Only a pattern that begins with an underscore selects an internal
// topic, such as __consumer_offsets.
func matches(pattern string, t kmsg.MetadataResponseTopic) bool {
	if t.Topic == nil {
		return false
	}
	internal := t.IsInternal || strings.HasPrefix(*t.Topic, "__")
	pattern = strings.ReplaceAll(pattern, "[!", "[^") // the shell's spelling of a negation
	matched, _ := path.Match(pattern, *t.Topic)       // an invalid pattern matches nothing
	return matched && (!internal || strings.HasPrefix(pattern, "_"))
}

// expand replaces each pattern with the names that it matches, in alphabetical order. No name appears twice.
func (s *source) expand(ctx context.Context, selectors []string) (names []string, _ error) {
	if !slices.ContainsFunc(selectors, isPattern) {
		return selectors, nil
	}
	var all *kmsg.MetadataResponse
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = false
		all, err = req.RequestWith(ctx, s.cl)
		return err
	})
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, selector := range selectors {
		for _, name := range s.selectTopics(selector, all.Topics) {
			if !seen[name] {
				names = append(names, name)
			}
			seen[name] = true
		}
	}
	return names, nil
}

func (s *source) selectTopics(selector string, all []kmsg.MetadataResponseTopic) (names []string) {
	if !isPattern(selector) {
		return []string{selector}
	}
	for _, t := range all {
		if matches(selector, t) {
			names = append(names, *t.Topic)
		}
	}
	if len(names) == 0 {
		s.report.failf("the pattern %s matches no topic that this user may describe; patterns are those of the "+
			"shell, not regular expressions", selector)
	} else {
		s.report.notef("the pattern %s matches %d of the topics that this user may describe", selector, len(names))
	}
	slices.Sort(names)
	return names
}
