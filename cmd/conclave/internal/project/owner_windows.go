package project

import (
	"hash/fnv"

	"golang.org/x/sys/windows"
)

// owner maps a file's owner to a Unix-like ID: 0 for Administrators and SYSTEM, and -1, which os.Getuid returns on Windows, for
// the current user. As on Unix, an unknown owner is -1.
func owner(path string) int {
	about, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err != nil {
		return -1
	}
	sid, _, err := about.Owner()
	if err != nil || sid == nil { // a file system without owners
		return -1
	}
	if sid.IsWellKnown(windows.WinBuiltinAdministratorsSid) || sid.IsWellKnown(windows.WinLocalSystemSid) {
		return 0
	}
	if me, err := windows.GetCurrentProcessToken().GetTokenUser(); err == nil && sid.Equals(me.User.Sid) {
		return -1
	}
	number := fnv.New64a()
	number.Write([]byte(sid.String()))
	return int(number.Sum64()>>2) + 1
}
