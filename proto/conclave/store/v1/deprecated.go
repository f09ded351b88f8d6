package storev1

// Deprecated: Use [Alias.GetApart].
func (x *Alias) GetInherited() bool { return x.GetApart() }
