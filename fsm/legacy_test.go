package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// legacyImage returns a machine at the full level and its snapshot in the legacy form, which claims level.
func legacyImage(t *testing.T, level uint64) (*Machine, []byte) {
	t.Helper()
	r := newRig(t)
	r.do(Operation{Kind: OpSetFeatureLevel, Number: FeatureLevel, Value: []byte("9.1.0")},
		Operation{Kind: OpPutRecord, Key: Key(SealKey), Value: []byte("config")},
		Operation{Kind: OpAppendVersion, Key: Key("secret"), Number: 1, Value: []byte("v")})
	s, err := r.machine.LegacySnapshot()
	if err != nil {
		t.Fatal(err)
	}
	s.(*image).meta.Level = level
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); errors.Join(err, s.Close()) != nil {
		t.Fatal(err)
	}
	return r.machine, b.Bytes()
}

// The legacy form restores exactly the original state, with its level, except for the rows that describe the cluster.
func TestLegacyFormRestoresTheSameState(t *testing.T) {
	original, legacy := legacyImage(t, FeatureLevel)
	if bytes.Equal(legacy, imageOf(t, original)) {
		t.Fatal("the legacy form equals the usual one")
	}
	restored := newRig(t).machine
	if err := restored.Restore(bytes.NewReader(legacy)); err != nil {
		t.Fatal(err)
	}
	if got, want := contentsOf(t, restored), contentsOf(t, original); !reflect.DeepEqual(got, want) {
		t.Errorf("the restored state is\n%q, want\n%q", got, want)
	}
}

// contentsOf returns the rows of m without those of consensus.go, and the meta row without its checksum, which it verifies.
func contentsOf(t *testing.T, m *Machine) map[string]string {
	t.Helper()
	rows := map[string]string{}
	err := readImage(bytes.NewReader(imageOf(t, m)), func(k, v []byte) error {
		if k[0] == tableMeta {
			v = v[:len(v)-8*len(sum{})]
		}
		if k[0] != tableConsensus {
			rows[string(k)] = string(v)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// The legacy form does not hide a later level from this release.
func TestLegacyFormOfALaterLevelIsRefused(t *testing.T) {
	_, legacy := legacyImage(t, FeatureLevel+1)
	err := newRig(t).machine.Restore(bytes.NewReader(legacy))
	if level, ok := errors.AsType[*LevelError](err); !ok || level.Level != FeatureLevel+1 || level.Version != "9.1.0" {
		t.Errorf("got %v, want the level and the version that knows it", err)
	}
}

// The CLI of c3ef99d checks every row of a snapshot that it saves. These are the tables and fields that it knows.
// It reads Record.Tally as a part of the owner: see TestATallyKeepsTheShapeOfARecord.
func TestLegacyReadersKnowAllRows(t *testing.T) {
	const want = `tables NRSceghklnoqrsvwx
Record Revision Written Lease Tally Value
Head Revision Current Oldest Keep Created Updated
Version Revision Made Created DeletedAt Destroyed Value
Lease Generation State Revision Granted TTL Issued Expires MaxExpires Depth Owner Effect Tally Groups Value OwnersExpire
sessionRow Opened LastUsed Answered
Result Code Index Time Guard Reason
pending kind key limit after
trust Floor Keys
metaRow Applied Term Time Level Version QueueHead QueueNext Sum`
	got := "tables "
	for table := range 256 {
		if err := checkRowKey(byte(table), nil); err == nil || !strings.HasPrefix(err.Error(), "table ") {
			got += fmt.Sprintf("%c", table)
		}
	}
	for _, row := range []any{Record{}, Head{}, Version{}, Lease{}, sessionRow{}, Result{}, pending{}, trust{}, metaRow{}} {
		got += "\n" + reflect.TypeOf(row).Name()
		for field := range reflect.TypeOf(row).Fields() {
			got += " " + field.Name
		}
	}
	if got != want {
		t.Errorf("the rows have changed. Convert what is new in toLegacy, or released backup jobs fail; then update this test.\ngot  %s\nwant %s", got, want)
	}
}

// A large version gets the cheaper checksum only at its level, reads the same in both formats, and is converted for earlier CLIs.
func TestLargeVersions(t *testing.T) {
	r := newRig(t)
	value := bytes.Repeat([]byte("large"), largeValue)
	r.do(Operation{Kind: OpSetFeatureLevel, Number: LevelFastSums - 1, Value: []byte("0.3.0")},
		Operation{Kind: OpPutRecord, Key: Key(SealKey), Value: []byte("config")},
		Operation{Kind: OpAppendVersion, Key: Key("s"), Number: 1, Value: value})
	r.do(Operation{Kind: OpSetFeatureLevel, Number: LevelFastSums, Value: []byte("0.4.0")},
		Operation{Kind: OpAppendVersion, Key: Key("s"), Number: 2, Value: value})
	s, err := r.machine.LegacySnapshot()
	if err != nil {
		t.Fatal(err)
	}
	var legacy bytes.Buffer
	if _, err := s.WriteTo(&legacy); errors.Join(err, s.Close()) != nil {
		t.Fatal(err)
	}
	image, copied, converted := imageOf(t, r.machine), newRig(t), newRig(t)
	if err := errors.Join(copied.machine.Restore(bytes.NewReader(image)), converted.machine.Restore(&legacy)); err != nil {
		t.Fatal(err)
	}
	for from, formats := range map[*rig][]byte{r: {formatRow1, formatLarge}, copied: {formatRow1, formatLarge}, converted: {formatRow1, formatRow1}} {
		v := from.view()
		for i, format := range formats {
			row, _, err := v.rows.from.Get(versionKey(Key("s"), uint64(i+1)))
			version, err2 := v.Version(Key("s"), uint64(i+1))
			if err := errors.Join(err, err2, from.machine.Verify(nil)); err != nil || row[0] != format || !bytes.Equal(version.Value, value) {
				t.Errorf("version %d has format %d, want %d, and its value: %v", i+1, row[0], format, err)
			}
		}
	}
	image[bytes.LastIndex(image, value)+len(value)/2] ^= 1
	if err := copied.machine.Restore(bytes.NewReader(image)); !errors.Is(err, errImage) {
		t.Errorf("a flipped bit in a large version: %v", err)
	}
}
