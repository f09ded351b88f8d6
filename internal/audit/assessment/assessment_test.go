package assessment_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

func TestResultPassesOnlyIfEverythingWasExamined(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r, expected, examined := assessment.Of(), map[string]bool{}, map[string]bool{}
		failed, omitted := false, false
		for range rapid.IntRange(0, 8).Draw(t, "steps") {
			subject := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "subject")
			switch rapid.IntRange(0, 5).Draw(t, "action") {
			case 0:
				r.Expect(subject)
				expected[subject] = true
			case 1, 2:
				r.Examined(subject)
				examined[subject] = true
			case 3:
				r.Fail(subject, "wrong")
				failed = true
			case 4:
				r.Omit(subject, "unreadable")
				omitted = true
			case 5:
				r.Include("part", assessment.Of(subject))
				omitted = true
			}
		}
		for subject := range expected {
			omitted = omitted || !examined[subject]
		}
		want := assessment.Passed
		if failed {
			want = assessment.Failed
		} else if omitted {
			want = assessment.NotExamined
		}
		if r.Verdict() != want {
			t.Fatalf("got %s, want %s: %+v", r.Verdict(), want, r.Summary())
		}
		text, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if got := decode(t, string(text)); !reflect.DeepEqual(got.Summary(), r.Summary()) {
			t.Fatalf("%s is decoded as %+v", text, got.Summary())
		}
	})
}

func decode(t rapid.TB, text string) (r assessment.Result) {
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

func TestResponseCannotClaimMoreThanItsListsShow(t *testing.T) {
	for _, text := range []string{
		`null`,
		`{}`,
		`{"verdict": "passed", "not_examined": [{"subject": "a", "text": "unreadable"}]}`,
		`{"verdict": "of a later release"}`,
	} {
		r := decode(t, text)
		whole := assessment.Of()
		whole.Include("part", r)
		if r.Verdict() != assessment.NotExamined || whole.Verdict() != assessment.NotExamined {
			t.Errorf("%s gives %s, and as a part %s", text, r.Verdict(), whole.Verdict())
		}
	}
}
