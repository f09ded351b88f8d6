package door

import (
	"container/list"
	"sync"
)

// A sender needs no token, and can send a body arbitrarily slowly. A request therefore takes no slot until its body has arrived.
// Until then it is an upload, and when there are too many uploads, the oldest one from the address with the most is aborted.

// uploads are the requests whose bodies are still arriving. Safe for concurrent use.
type uploads struct {
	limit int

	mu     sync.Mutex
	count  int
	byHost map[string]*list.List // of *upload, oldest first
}

type upload struct {
	host string
	cut  func() error  // aborts the read
	at   *list.Element // guarded by uploads.mu; nil once it is no longer an upload
}

// enter adds b, evicting another upload if necessary, and reports whether it could.
func (a *uploads) enter(b *upload) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.count >= a.limit && !a.evict() {
		return false
	}
	if a.byHost[b.host] == nil {
		a.byHost[b.host] = list.New()
	}
	b.at = a.byHost[b.host].PushBack(b)
	a.count++
	return true
}

// leave removes b, and reports whether it was still present.
func (a *uploads) leave(b *upload) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if b.at == nil {
		return false
	}
	a.remove(b)
	return true
}

func (a *uploads) remove(b *upload) {
	all := a.byHost[b.host]
	all.Remove(b.at)
	b.at = nil
	if all.Len() == 0 {
		delete(a.byHost, b.host)
	}
	a.count--
}

func (a *uploads) evict() bool {
	var longest *list.List
	for _, all := range a.byHost {
		if longest == nil || all.Len() > longest.Len() {
			longest = all
		}
	}
	if longest == nil {
		return false
	}
	oldest := longest.Front().Value.(*upload)
	if oldest.cut() != nil {
		return false
	}
	a.remove(oldest)
	return true
}
