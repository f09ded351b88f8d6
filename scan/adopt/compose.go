package adopt

import (
	"path"

	"go.yaml.in/yaml/v4"
)

// passedToContainers returns the files that docker compose passes to containers through env_file.
func passedToContainers(compose []string, read func(path string) ([]byte, error)) (map[string]bool, error) {
	passed := map[string]bool{}
	for _, file := range compose {
		text, err := read(file)
		if err != nil {
			return nil, err
		}
		var content struct {
			Services map[string]struct {
				Files yaml.Node `yaml:"env_file"`
			}
		}
		if yaml.Unmarshal(text, &content) != nil {
			continue // compose would reject the file too
		}
		for _, service := range content.Services {
			for _, name := range namesIn(&service.Files) {
				passed[path.Join(path.Dir(file), name)] = true
			}
		}
	}
	return passed, nil
}

// namesIn returns the files in an env_file value: a name, or a list of names and {path: name} maps.
func namesIn(n *yaml.Node) []string {
	switch n.Kind {
	case yaml.ScalarNode:
		return []string{n.Value}
	case yaml.AliasNode:
		return namesIn(n.Alias)
	case yaml.MappingNode:
		var file struct{ Path string }
		if n.Decode(&file) == nil {
			return []string{file.Path}
		}
	case yaml.SequenceNode:
		var all []string
		for _, item := range n.Content {
			all = append(all, namesIn(item)...)
		}
		return all
	}
	return nil
}
