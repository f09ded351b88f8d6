package seal

// usable tells why no key can be used; nil: b.keys has them. b.mu is held for reading until the use has ended.
func (b *Barrier) usable() error {
	if b.keys == nil {
		return ErrSealed
	}
	if b.ask != nil {
		return b.ask()
	}
	return nil
}

// Interrupt has each use of a key ask first, and fail with the answer. A node can be sealed between any two steps of a
// request, and only with this can a test seal it at a certain one.
func (b *Barrier) Interrupt(ask func() error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ask = ask
}
