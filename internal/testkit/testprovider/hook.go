package testprovider

import (
	"encoding/json"
	"net/http"
	"strconv"
)

// serveHook follows docs/guides/api-keys.md and sync.md. It ignores the sequence, as a careless service would. A secret's value is
// its field "key" if it has no other, and otherwise JSON.
func (s *Service) serveHook(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Action, Label, Cursor, ID, Name, Owner, Revision string
		Fields                                           map[string]string
	}
	if _, password, _ := r.BasicAuth(); password != Admin || json.NewDecoder(r.Body).Decode(&q) != nil {
		fail(w, http.StatusUnauthorized)
		return
	}
	out := object{}
	switch q.Action {
	case "ping":
	case "create":
		k := s.create(q.Label)
		out = object{"id": k.ID, "fields": object{"key": k.Secret}}
	case "list":
		from, _ := strconv.Atoi(q.Cursor) // "" is the first page
		keys := []object{}
		for _, k := range s.Keys[min(from, len(s.Keys)):min(from+pageSize, len(s.Keys))] {
			keys = append(keys, object{"id": k.ID, "label": k.Label})
		}
		out["keys"] = keys
		if from+pageSize < len(s.Keys) {
			out["cursor"] = strconv.Itoa(from + pageSize)
		}
	case "verify":
		k := s.use(q.Fields["key"])
		out["valid"] = k != nil
		if k != nil {
			out["id"] = k.ID
		}
	case "delete":
		s.remove(q.ID)
	case "last_used", "deactivate", "activate":
		s.serveOptional(w, q.Action, s.find(q.ID))
		return
	case "get_secret":
		out["exists"] = s.Secrets[q.Name] != nil
		if s.Secrets[q.Name] != nil {
			out["owner"], out["revision"] = s.Secrets[q.Name].Owner, s.Secrets[q.Name].Revision
		}
	case "put_secret":
		value, _ := json.Marshal(q.Fields) // strings always encode
		if key, ok := q.Fields["key"]; ok && len(q.Fields) == 1 {
			value = []byte(key)
		}
		s.write(q.Name, &Secret{Value: string(value), Owner: q.Owner, Revision: q.Revision})
	case "delete_secret":
		s.write(q.Name, nil)
	default:
		fail(w, http.StatusNotImplemented)
		return
	}
	respond(w, http.StatusOK, out)
}

func (s *Service) serveOptional(w http.ResponseWriter, action string, k *Key) {
	switch {
	case !s.Extended:
		fail(w, http.StatusNotImplemented)
	case k == nil:
		fail(w, http.StatusNotFound)
	case action == "last_used":
		respond(w, http.StatusOK, object{"used": k.Used, "seconds_ago": s.now().Sub(k.Recorded).Seconds(), "client": "10.0.0.7",
			"delay_seconds": s.RecordEvery.Seconds()})
	default:
		s.setActive(k, action == "activate")
		respond(w, http.StatusOK, object{"active": k.Deactivated.IsZero()})
	}
}
