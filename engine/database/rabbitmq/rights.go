package rabbitmq

import (
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
)

// rights are the contents of a creation statement. Patterns are regular expressions for names; an empty one
// matches none.
type rights struct {
	Tags   string                                 `json:"tags"`         // separated by commas
	Vhosts map[string]permissions                 `json:"vhosts"`       // by name
	Topics map[string]map[string]topicPermissions `json:"vhost_topics"` // by names of vhost and exchange
}

type permissions struct {
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

type topicPermissions struct {
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// rightsOf reads the one creation statement. User names need no escaping in it.
func rightsOf(a database.Account) (*rights, error) {
	if err := database.CheckPlaceholders("creation_statements", a.Statements, "{{name}}", "{{username}}"); err != nil {
		return nil, err
	}
	text := strings.NewReplacer("{{name}}", a.Name, "{{username}}", a.Name).Replace(strings.Join(a.Statements, "\n"))
	from, may := json.NewDecoder(strings.NewReader(text)), &rights{}
	from.DisallowUnknownFields()
	if from.Decode(may) != nil || !errors.Is(from.Decode(&struct{}{}), io.EOF) {
		return nil, engine.Invalid(`creation_statements must be a JSON object such as {"tags": "management", "vhosts": {"/": ` +
			`{"configure": "", "write": ".*", "read": ".*"}}}`)
	}
	return may, nil
}
