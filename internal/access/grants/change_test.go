package grants

import (
	"encoding/json"
	"errors"
	"strconv"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

var (
	errMissing   = errors.New("there is no policy")
	errOvertaken = errors.New("the policy has another version")
)

// onePolicy is an API that keeps one policy.
type onePolicy struct {
	steps.Client
	options   steps.Options
	text      string // "": there is none
	version   int64
	meanwhile string // someone else writes this text after the next read
}

func (p *onePolicy) Read(_ string, out any) error {
	if p.text == "" {
		return errMissing
	}
	answer, err := json.Marshal(map[string]any{"policy": p.text, "version": p.version})
	if p.meanwhile != "" {
		p.text, p.version, p.meanwhile = p.meanwhile, p.version+1, ""
	}
	return errors.Join(err, json.Unmarshal(answer, out))
}

func (p *onePolicy) set(text string, cas any) error {
	if cas != nil && cas != p.version {
		return errOvertaken
	}
	p.text, p.version = text, p.version+1
	return nil
}

func (p *onePolicy) Write(_ string, body map[string]any, _ any) error {
	return p.set(body["policy"].(string), body["cas"])
}

func (p *onePolicy) Delete(string) error {
	if version, err := strconv.ParseInt(p.options.Query.Get("cas"), 10, 64); err == nil {
		return p.set("", version)
	}
	return p.set("", nil)
}

func (p *onePolicy) Using(o steps.Options) steps.Client { p.options = o; return p }

func (*onePolicy) Missing(err error) bool { return err == errMissing }

func (*onePolicy) Refusal(err error) steps.Refusal {
	return map[error]steps.Refusal{errOvertaken: steps.Overtaken}[err]
}

// The policy is deleted with its last rule, unless another rule was added concurrently.
func TestTakeBackKeepsANewRule(t *testing.T) {
	old, added := Rule{"secret/data/a", []string{"read"}, false}, Rule{"secret/data/b", []string{"read"}, false}
	p := &onePolicy{text: Text([]Rule{old}), version: 1, meanwhile: Text([]Rule{old, added})}
	if err, want := TakeBack(p, "ann", old.Path), Text([]Rule{added}); err != nil || p.text != want {
		t.Fatalf("got %q, %v, want %q", p.text, err, want)
	}
	if err := TakeBack(p, "ann", added.Path); err != nil || p.text != "" {
		t.Errorf("after the last rule: got %q, %v, want no policy", p.text, err)
	}
}
