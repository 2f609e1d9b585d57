package ci

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// TestWhyFenced_LogExcerpts checks that the product still has the words of the log lines that the page quotes.
func TestWhyFenced_LogExcerpts(t *testing.T) {
	var literals strings.Builder
	for _, file := range theModule(t).sources {
		if file.test {
			continue
		}
		for node := range ast.Preorder(file.syntax) {
			if literal, ok := node.(*ast.BasicLit); ok {
				literals.WriteString(literal.Value)
			}
		}
	}

	values := regexp.MustCompile(`\w="([^"]+)"`).FindAllStringSubmatch(treeFile(t, "deploy/docs/why-fenced.md"), -1)
	if len(values) == 0 {
		t.Fatal("why-fenced.md quotes no log line")
	}
	// Words with digits are data, and punctuation joins the parts of an error.
	separator := regexp.MustCompile(`\S*\d\S*|[:().]`)
	for _, value := range values {
		for _, words := range separator.Split(value[1], -1) {
			if !strings.Contains(literals.String(), strings.TrimSpace(words)) {
				t.Errorf("why-fenced.md quotes %q, which no source has", words)
			}
		}
	}
}
