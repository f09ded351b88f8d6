// Package childproc says how a child process is started, so that it ends with its parent where the system can do
// that.
package childproc
