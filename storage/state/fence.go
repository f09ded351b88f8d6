package state

import "sync"

// A fence keeps Pebble from changing a store's directory after the store has given it up. A failed store cannot close Pebble, so a
// flush, a compaction or an abandoned Open would otherwise continue while the caller repairs, moves or reopens the directory.
type fence struct {
	mu      sync.Mutex
	running int           // changes in progress
	idle    chan struct{} // nil: the fence is open; closed when the last change has ended
}

// pass runs a change of the directory. After shut it blocks forever instead, because Pebble would panic on an error.
func (f *fence) pass(change func() error) error {
	f.mu.Lock()
	if f.idle != nil {
		f.mu.Unlock()
		select {}
	}
	f.running++
	f.mu.Unlock()
	defer f.leave()
	return change()
}

func (f *fence) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running--
	if f.running == 0 && f.idle != nil {
		close(f.idle)
	}
}

// shut blocks all later changes, and waits for those in progress. It is called at most once.
func (f *fence) shut() {
	f.mu.Lock()
	f.idle = make(chan struct{})
	busy := f.running > 0
	f.mu.Unlock()
	if busy {
		<-f.idle
	}
}
