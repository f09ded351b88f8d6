// Package varfiletest has the files that the tests of each way to import variables share.
package varfiletest

// A File sets the variable Name to Value, or without a Name is rejected. Says is a part of its warning or error.
type File struct{ File, Text, Name, Value, Says string }

// Files are invented.
var Files = []File{
	{"notepad.env", "\ufeffA=one\r\n", "A", "one", "byte-order mark"},
	{"path.env", `A="C:\new"`, "A", "C:\new", "as a newline"},
	{"dots.env", "discovery.type=single\n", "discovery.type", "single", "shells reject"},
	{"colons.env", "Logging:Level=Debug\n", "Logging:Level", "Debug", "most tools reject"},
	{"expand.env", "A=${HOST}/x\n", "A", "${HOST}/x", "has a $"},
	{"blank.yaml", "A:\n", "A", "", "stored as empty"},
	{"nested.json", `{"A": {"b":1}}`, "A", `{"b":1}`, "nested"},
	{"vault.json", `{"request_id": "1", "data": {"data": {"A": "two"}, "metadata": {"version": 3}}}`, "A", "two", "only its data"},
	{"doppler.json", `{"A": {"computed": "three", "note": ""}, "B": {"computed": null}}`, "A", "three", "Doppler"},
	{"aws.json", `{"ARN": "arn", "SecretString": "{\"A\": \"seven\"}"}`, "A", "seven", "SecretString"},
	{"infisical.json", `[{"key": "A", "value": "four", "type": "shared"}, {"key": "A", "value": "x", "type": "personal"}]`, "A", "four", "skipped"},
	{"infisical.csv", "Key,Value\r\nA,\"five,6\"\r\n", "A", "five,6", ""},
	{"secret.json", `{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "data": {"A": "c2l4"}}`, "A", "six", ""},
	{"dotenvx.env", "DOTENV_PUBLIC_KEY=\"03ab\"\nA=\"encrypted:QUJD\"\n", "", "", "encrypted with dotenvx"},
	{"sops.yaml", "A: ENC[AES256_GCM,data:QUJD,type:str]\n", "", "", "encrypted with SOPS"},
	{"twice.json", `[{"key": "A", "value": "1"}, {"key": "A", "value": "2"}]`, "", "", "twice"},
	{"digit.env", "A=1\n2B=1\n", "", "", "cannot be the name"},
}
