package sys

// Acts are the paths that the node answers without a route.
var Acts = acts
