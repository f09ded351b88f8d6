package devicelogin

import "time"

// The routes, in the manner of RFC 8628. A terminal calls Start and polls Token; a signed-in user calls the others.
const (
	Routes  = "sys/device-login"
	Start   = Routes + "/start"
	Token   = Routes + "/token"
	Lookup  = Routes + "/lookup"
	Approve = Routes + "/approve"
	Deny    = Routes + "/deny"
)

// Page is the web UI page that confirms a login. Its parameter "code" is the user code.
const Page = "/ui/device"

// Pending is the error message of Token while nobody has decided.
const Pending = "authorization_pending"

// Started is the response of Start.
type Started struct {
	DeviceCode string `json:"device_code" secret:"true" doc:"collects the token; only the terminal knows it"`
	UserCode   string `json:"user_code" doc:"identifies the login to the user who approves it"`
	ExpiresIn  int64  `json:"expires_in" doc:"seconds"`
	Interval   int64  `json:"interval" doc:"seconds to wait between polls"`
}

// A Request is the response of Lookup.
type Request struct {
	UserCode    string    `json:"user_code"`
	Address     string    `json:"address" doc:"from which the login was started"`
	SameAddress bool      `json:"same_address" doc:"the caller has that address too"`
	Started     time.Time `json:"started"`
}
