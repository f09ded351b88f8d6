package testkubeapi

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

var subdomain = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)

// validSecret checks a Secret's name, its keys, and the keys that the common types need.
func validSecret(o Object) bool {
	meta, _ := o["metadata"].(Object)
	name, _ := meta["name"].(string)
	kind, _ := o["type"].(string)
	data, _ := o["data"].(Object)
	for key := range data {
		if key == "." || strings.HasPrefix(key, "..") {
			return false
		}
	}
	needed := map[string][]string{"kubernetes.io/tls": {"tls.crt", "tls.key"}, "kubernetes.io/dockerconfigjson": {".dockerconfigjson"}}[kind]
	return subdomain.MatchString(name) && !slices.ContainsFunc(needed, func(key string) bool { return data[key] == nil })
}

// patchSecret applies the part of a JSON patch that replaces the data.
func patchSecret(w http.ResponseWriter, secret Object, body []byte) {
	var patch []struct {
		Path  string
		Value any
	}
	valid := json.Unmarshal(body, &patch) == nil && secret["immutable"] != true
	next := Object{"metadata": secret["metadata"], "type": secret["type"], "data": secret["data"]}
	for _, operation := range patch {
		if operation.Path == "/data" {
			next["data"] = operation.Value
		}
	}
	if !valid || !validSecret(next) {
		reject(w, http.StatusUnprocessableEntity, "Invalid")
		return
	}
	secret["data"] = next["data"]
	respond(w, http.StatusOK, secret)
}
