package ccs

import (
	"regexp"
	"slices"
	"testing"
)

// The loader also checks and advises on what is left of a faulty file, so each of its rules meets missing parts.
func TestParse_SurvivesATypoInAnyWord(t *testing.T) {
	word, rejected := regexp.MustCompile(`[\w.:]+`), 0
	for _, source := range examples(t) {
		if _, err := Parse(source); err != nil {
			continue
		}
		for _, text := range []*[]byte{&source.Cluster, &source.Nodes, &source.Fence} {
			right := *text
			for _, at := range word.FindAllIndex(right, -1) {
				*text = slices.Concat(right[:at[1]], []byte("x"), right[at[1]:])
				if cfg, err := Parse(source); (cfg == nil) == (err == nil) {
					t.Errorf("%s: got %v and %v for\n%s", source.Dir, cfg, err, *text)
				} else if err != nil {
					rejected++
				}
			}
			*text = right
		}
	}
	if rejected == 0 {
		t.Error("no typo was rejected")
	}
}
