package core

import (
	"github.com/conclave-secrets/conclave/internal/connection"
)

var _ connection.Host = (*mounted)(nil)

// system returns the transaction as the system mount sees it.
func (t *tx) system() (*mounted, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m, _ := table.Find("sys/")
	return t.in(m), nil
}

func (t *mounted) ConnectionRecord(name string) ([]byte, error) {
	sys, err := t.system()
	if err != nil {
		return nil, err
	}
	return sys.Record(connection.Records.At(name))
}
