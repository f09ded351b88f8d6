// Package flow has the HTTP/2 flow control windows of gRPC servers and clients.
//
// They are fixed, because grpc-go otherwise sends a ping with nearly every message to estimate the bandwidth, and each side
// then reads and writes twice for a small call.
package flow

// The windows, in bytes. One stream, such as a snapshot, can carry 80 MiB/s with a round trip of 50 ms. grpc-go's own windows grow to 16 MiB.
const (
	StreamWindow     = 4 << 20
	ConnectionWindow = 16 << 20
)
