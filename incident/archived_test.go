package incident

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
)

// archivedLog answers as a cluster does in which one of two nodes has archived files.
type archivedLog struct{ API }

func (archivedLog) Do(_ context.Context, _ engine.Verb, _ string, _ map[string]any, out any) error {
	*out.(*auditlog.Records) = *auditlog.PageQuery{}.Merge([]auditlog.Reply[*audit.Page]{
		{ID: "n1", Answer: &audit.Page{Begins: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)}},
		{ID: "n2", Answer: &audit.Page{}},
	})
	return nil
}

func TestArchivedRecordsAreAGap(t *testing.T) {
	if h := readHistory(t.Context(), archivedLog{}, time.Time{}, nil); len(h.gaps) != 1 || !strings.Contains(h.gaps[0], "before 2026-03-01") {
		t.Errorf("the gaps are %q", h.gaps)
	}
}
