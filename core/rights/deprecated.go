package rights

import (
	"fmt"

	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// EntityOf returns the entity ID that is derived from an alias, or "" for nil.
//
// Deprecated: Use package people, which also finds the entity to which an administrator has assigned the alias.
func EntityOf(b *seal.Barrier, a *storev1.Alias) (string, error) {
	if a == nil {
		return "", nil
	}
	id, err := b.ID("entity", []byte(a.MountAccessor+"\x00"+a.Name))
	if err != nil {
		return "", err
	}
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // UUID version 8
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16]), nil
}
