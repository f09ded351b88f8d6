package server

import "context"

// resign gives up the keys of a node that was removed. It answers on, to say what it is.
func (m *member) resign() {
	if err := m.opener.forget(m.forgetKeys); err != nil {
		m.logger.Error("sealing a removed node", "error", err)
	}
}

// rumours is gossip as the node uses it. Gossip opens after the node; until
// then nobody is heard.
type rumours struct{ m *member }

// Heard implements cluster.Rumours.
func (r rumours) Heard() []string {
	if g := r.m.gossipNow.Load(); g != nil {
		return g.Heard()
	}
	return nil
}

// Disown implements cluster.Rumours.
func (r rumours) Disown(ctx context.Context, ids []string) error {
	if g := r.m.gossipNow.Load(); g != nil {
		return g.Disown(ctx, ids)
	}
	return nil // nobody was heard, so nobody is disowned
}

// Disowned implements cluster.Rumours.
func (r rumours) Disowned() bool {
	g := r.m.gossipNow.Load()
	return g != nil && g.Disowned()
}
