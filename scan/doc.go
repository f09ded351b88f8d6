// Package scan finds leaked secrets: in code and its history, in images, in
// configuration and on machines.
//
// A Source hands out texts, each with its place. The scanner looks through them with rules, on all
// processors, and gathers what they find. One value in one file is one finding, however often it is there.
//
//	Source ── Text ──► Finder ── Match ──► finding: named, masked, judged ──► Result
//
// What never lives here: how a kind of source is read (the packages below this one), how findings are shown,
// and any request to somebody else. Start reading at Scanner.
package scan
