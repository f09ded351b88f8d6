package views

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "add new addresses to addresses.txt")

// Users bookmark URLs, so every released URL must keep working.
func TestAddressesStay(t *testing.T) {
	text, err := os.ReadFile("addresses.txt")
	if err != nil {
		t.Fatal(err)
	}
	kept, now := strings.Fields(string(text)), Site().Addresses()
	for _, address := range kept {
		if !slices.Contains(now, address) {
			t.Errorf("%s is gone: keep a page there that leads to the new one", address)
		}
	}
	added := slices.DeleteFunc(now, func(address string) bool { return slices.Contains(kept, address) })
	if len(added) == 0 {
		return
	}
	if !*update {
		t.Fatalf("addresses.txt lacks %s: run make generate", added)
	}
	all := slices.Concat(kept, added)
	slices.Sort(all)
	if err := os.WriteFile("addresses.txt", []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestTemplatesParse(t *testing.T) {
	defer func() {
		if problem := recover(); problem != nil {
			t.Fatal(problem)
		}
	}()
	Site().Check()
}
