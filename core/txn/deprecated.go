package txn

// Deprecated: Use [RewrapKey].
const RecordRewrap = recordRewrap
