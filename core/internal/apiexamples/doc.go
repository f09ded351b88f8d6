// Package apiexamples records the examples of the API reference. Its test sends the requests in testdata/*.http to the HTTP handler
// of an in-process node, and checks testdata/required.txt against the same node.
//
// Each script gets a new node. The first request to an endpoint becomes its example. A line of a script is one of:
//
//	[OPTION...] METHODS PATH [BODY] [-> NAME=FIELD...]
//	with NAME...      runs these entries of preparations, which start stand-ins and set variables
//	# a comment
//
// METHODS may be a list such as GET,DELETE, and PATH may have alternatives such as {rekey,rotate/root}: each combination is sent.
// An indented line continues the line before it. NAME=FIELD saves a field of the response, such as data.keys.0, for later use
// as $NAME. The reference shows NAME in place of the value. The options are:
//
//	setup         the request is not an example
//	as=NAME       send the token in this variable, and not the root token
//	status=CODE   expect this status, and not a success
//	wrap=TTL      wrap the response
package apiexamples
