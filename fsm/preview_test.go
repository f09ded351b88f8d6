package fsm

import "testing"

func TestPreviewShowsABatchWithoutApplyingIt(t *testing.T) {
	r := newRig(t)
	kept, purged, record := Key("kept"), Key("purged"), Key("record")
	r.do(Operation{Kind: OpAppendVersion, Key: kept, Number: 1, Value: []byte("1")},
		Operation{Kind: OpAppendVersion, Key: purged, Number: 1, Value: []byte("1")},
		Operation{Kind: OpPutRecord, Key: record, Value: []byte("1")})
	operations := []Operation{
		{Kind: OpAppendVersion, Key: kept, Number: 2, Value: []byte("2")},
		{Kind: OpDeleteVersions, Key: kept, Numbers: []uint64{1}},
		{Kind: OpPurgeSecret, Key: purged},
		{Kind: OpDeleteRecord, Key: record},
	}
	changed := func(v *View) [4]bool {
		first, _ := v.Version(kept, 1)
		second, _ := v.Version(kept, 2)
		head, _ := v.Head(purged)
		row, _ := v.Record(record)
		return [4]bool{second != nil, first.Deleted(v.Time()), head == nil, row == nil}
	}
	all := [4]bool{true, true, true, true}

	before := r.view()
	preview, err := before.Preview(operations)
	if err != nil {
		t.Fatal(err)
	}
	if got := changed(preview); got != all {
		t.Errorf("the preview shows the changes %v", got)
	}
	if err := preview.Close(); err != nil {
		t.Fatal(err)
	}
	if got := changed(before); got != [4]bool{} {
		t.Errorf("the state has the changes %v", got)
	}
	r.do(operations...)
	if got := changed(r.view()); got != all {
		t.Errorf("after the batch, the state has the changes %v", got)
	}
	if _, err := r.view().Preview(operations); err == nil {
		t.Error("a batch that would be rejected has a preview")
	}
}
