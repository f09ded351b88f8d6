package fsm

// Interrupt has each read of the view ask first, and fail with the answer. A disk can fail, and a node stop, between any
// two reads of a request, and only with this can a test stop it at a certain one.
func (v *View) Interrupt(ask func() error) {
	v.ask, v.rows.from = ask, asking{v.rows.from, ask}
}

// asking is a getter that asks first.
type asking struct {
	from getter
	ask  func() error
}

func (a asking) Get(key []byte) ([]byte, bool, error) {
	if err := a.ask(); err != nil {
		return nil, false, err
	}
	return a.from.Get(key)
}
