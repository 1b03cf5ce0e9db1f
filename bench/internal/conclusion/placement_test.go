package conclusion

import (
	"strings"
	"testing"
)

func TestPlacement(t *testing.T) {
	for want, starts := range map[string][][]string{
		"": {{"m1", "m2"}, {"m2", "m1"}}, // brokers that swap their machines never share one
		"several brokers of each image ran on machine m2": {{"m1", "m2"}, {"m2", "m2"}},
		"an agent shared machine m3 with a broker":        {{"m1", "m2"}, {"m1", "m3"}, {"m3", "m1"}},
	} {
		c := Clusters{Images: make([]Image, 2), Generators: &Generators{Agents: []Generator{{Machine: "m3"}}}}
		for _, machines := range starts {
			if err := c.Images[0].Started([]string{"d", "d"}, machines, ""); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Join(c.sharing(), "; "); got != want {
			t.Errorf("%v: got %q, want %q", starts, got, want)
		}
	}
	if new(Image).Started([]string{"new", "stale"}, []string{"m1", "m2"}, "") == nil {
		t.Error("a machine with a stale copy of the image was accepted")
	}
}
