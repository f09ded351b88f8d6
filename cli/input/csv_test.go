package input

import (
	"encoding/json"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// imported returns the secrets in a file as JSON with single quotes, and its notes; or the error.
func imported(t *testing.T, file, text string, directory bool) string {
	t.Helper()
	secrets, notes, err := SecretsIn(file, []byte(text), "", directory)
	if err != nil {
		return "error: " + err.Error()
	}
	all := map[string]any{}
	for _, s := range secrets {
		all[s.Name] = s.Fields
	}
	out, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(append([]string{strings.ReplaceAll(string(out), `"`, `'`)}, notes...), " ")
}

func TestExportsOfPasswordManagers(t *testing.T) {
	const login = `{'notes':'a\nb','password':'p,\'w','url':'https://db.example.com','username':'ann'}`
	for name, c := range map[string]struct{ text, path string }{
		"Bitwarden": {"folder,favorite,type,name,notes,fields,reprompt,login_uri,login_username,login_password,login_totp\n" +
			`shop,1,login,db,"a` + "\n" + `b",,0,https://db.example.com,ann,"p,""w",`, "shop/db"},
		"1Password": {"Title,Url,Username,Password,OTPAuth,Favorite,Archived,Tags,Notes\n" +
			`db,https://db.example.com,ann,"p,""w",,false,false,,"a` + "\nb\"", "db"},
		"KeePassXC": {`"Group","Title","Username","Password","URL","Notes","TOTP","Icon","Last Modified","Created"` + "\n" +
			`"Root/shop","db","ann","p,""w","https://db.example.com","a` + "\n" + `b","","0","2026-01-01T00:00:00Z","2026-01-01T00:00:00Z"`, "Root/shop/db"},
		"KeePass": {`"Account","Login Name","Password","Web Site","Comments"` + "\n" + `"db","ann","p,\"w","https://db.example.com","a` + "\nb\"", "db"},
		"LastPass": {"url,username,password,totp,extra,name,grouping,fav\n" +
			`https://db.example.com,ann,"p,""w",,"a` + "\n" + `b",db,shop\prod,0`, "shop/prod/db"},
		"Chrome": {"name,url,username,password,note\n" + `db,https://db.example.com,ann,"p,""w","a` + "\nb\"", "db"},
		"a spreadsheet": {"Account;Acme;;;\n;;;;\n Name ;User name;PASSWORD;URL;Notes;\n;;;;\n" +
			`db;ann;"p,""w";https://db.example.com;"a` + "\nb\";\n;;;;\n", "db"},
		"tabs": {"sep=\t\nname\tusername\tpassword\turl\tnotes\ndb\tann\t\"p,\"\"w\"\thttps://db.example.com\t\"a\nb\"", "db"},
	} {
		crlf := strings.ReplaceAll(c.text+"\n", "\n", "\r\n")
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
		if err != nil {
			t.Fatal(err)
		}
		for i, text := range []string{c.text, "\ufeff" + crlf, wide} {
			for _, file := range []string{"export.csv", "standard input"} {
				want := "{'" + c.path + "':" + login + "}"
				if name == "a spreadsheet" {
					want += " line 1: it is above the header in line 3; skipped"
				}
				if got := imported(t, file, text, true); got != want {
					t.Errorf("%s, encoding %d, as %s:\ngot  %s\nwant %s", name, i, file, got, want)
				}
			}
		}
	}
}

func TestTables(t *testing.T) {
	const bitwarden = "type,name,reprompt,login_password,fields\nlogin,a,0,x,"
	for _, c := range []struct {
		text      string
		directory bool
		want      string
	}{
		{"Key,Value\nDB_HOST,db\nEMPTY,\n", false, `{'':{'DB_HOST':'db','EMPTY':''}}`},
		{"name,value\nmail,007\n", true, `{'mail':{'value':'007'}}`},
		{"path,key,value\na/b,user,ann\na/b,password,x\nc,k,v\n", true, `{'a/b':{'password':'x','user':'ann'},'c':{'k':'v'}}`},
		{"NAME,LOGIN_PASSWORD\ndb,x\n", true, `{'db':{'password':'x'}}`},
		{"user,password\nann,x\n", true, `{'ann':{'password':'x','user':'ann'}}`},
		{"name, API key, DB_HOST\ndb, x, y\n", true, `{'db':{'DB_HOST':'y','api_key':'x'}}`},
		{"url,username,password,httpRealm,guid\nhttps://a.example.com/in,ann,x,,{1}\n", true,
			`{'a.example.com':{'password':'x','url':'https://a.example.com/in','username':'ann'}}`},
		{"name,username,password\nsite,ann,x\nsite,bob,y\nsite,bob,y\n", true,
			`{'site/ann':{'password':'x','username':'ann'},'site/bob':{'password':'y','username':'bob'}}`},
		{"name,password\na,1.23457E+15\n", true, "line 2: column 2 looks like a number that a spreadsheet has rounded"},
		{"name,password\na,x \nTotal,\n", true,
			`{'a':{'password':'x '}} line 2: column 2 starts or ends with a space, which is part of the value line 3: it has no values`},

		{"name,password\nsite,x\nsite,y\nsite-2,z\nsite,y\n", true, `{'site':{'password':'x'},'site-2':{'password':'z'},'site-3':{'password':'y'}} ` +
			`line 3: it has the name of line 2 and other values, and is called "site-3" line 5: it repeats line 3; skipped`},
		{"name,password\n,x\n,y\n", true, `{'unnamed':{'password':'x'},'unnamed-2':{'password':'y'}} line 2: it has no name`},
		{"Server,Login,Password\nweb1,deploy,a\nora1,system,b\n", true,
			`{'ora1':{'login':'system','password':'b','server':'ora1'},'web1':{'login':'deploy','password':'a','server':'web1'}}`},
		{"server,password\na,x\nTotal,\n", true, `{'a':{'password':'x','server':'a'}} line 3: it has no values; skipped`},
		{"name,password\nBu\u0308ro,x\n", true, "line 2: the name has decomposed accents"},
		{"host,user,password\na,root,x\nb,root,y\n", true, `{'root/a':`},
		{"service,client_secret\nmail,x\n", true, `{'mail':{'client_secret':'x'}}`},
		{"name,user,password\na,b,c\nrouter,user,password\n", true, `'router':{'password':'password','user':'user'}`},
		{"key,value\nuser,ann\n\npassword,secret1\n", false, `{'':{'password':'secret1','user':'ann'}}`},
		{"name,password\na,x\n\nName,Password\nb,y\n", true, "line 4: it repeats the header; skipped"},
		{"name,password\na,x\n\nKunde,Code\nb,y\n", true, "line 4: it is set apart"},
		{"Exported,today\n\nname,password\na,x\n", true, "{'a':{'password':'x'}} line 1: it is above the header in line 3; skipped"},
		{"name,password,icon,created\na,x,i,c\n", true, `{'a':{'created':'c','icon':'i','password':'x'}}`},
		{"name,password,url\na,  , \n", true, `{'a':{'password':'  '}} line 2: column 2 starts or ends with a space, which is part of the value line 2: column 3 has only`},
		{"name,password\na,#NAME?\n", true, "line 2: column 2 has the error of a spreadsheet's formula"},
		{"name,password\na,\"x\nb,y\"\n", true, "line 2: the quotes in column 2 enclose several lines"},
		{"name,password\na,\"x\r\ny\"\n", true, "line 2: a cell has a carriage return"},
		{"name,user,password\na,x\n", true, "line 2: it ends before column 3"},
		{"name, password\na, x\n", true, "line 1: a space follows the separator"},
		{"title,password,favorite,archived\na,x,false,true\n", true, "line 2: it is archived"},
		{"Group,Title,Password\nRoot/Recycle Bin/old,a,x\nRoot/Papierkorb,b,y\nRoot,a,z\n", true,
			"{'Root/a':{'password':'z'}} line 2: it is in the recycle bin; skipped line 3: it is in the recycle bin; skipped"},
		{"url,username,password,totp,extra,name,grouping,fav\nhttp://group,,,,,,Empty,0\n,,x,,,srv,(none),0\nhttp://group,,,,n,g,A,0\n", true,
			"{'A/g':{'notes':'n','url':'http://group'},'srv':{'password':'x'}} line 2: it only marks a folder; skipped"},
		{bitwarden + "\"PIN: 007\npassword: y\nempty: \nhint: a: b\"\n", true,
			`{'a':{'PIN':'007','empty':'','hint':'a: b','password':'x','password-2':'y'}} line 2: custom field 2 has the name of another`},
		{bitwarden + "\"key: one\ntwo\"\n", true, `{'a':{'fields':'key: one\ntwo','password':'x'}} line 2: a custom field has several lines`},

		{"Box,Who,Code\nweb1,deploy,x\nora1,system,cAnArY\nora2,app,y\n", true, "error: it has no header row"},
		{"ora1,system,cAnArY\nora2,app,y\n", true, "error: it has no header row"},
		{"ora1,system,password\nora2,app,cAnArY\n", true, "error: it has no header row"},
		{"system,cAnArY\napp,y\n", true, "error: it has no header row"},
		{"Box,Who,Code\nweb1,deploy,cAnArY\nora,system,password\n", true, "error: line 3 looks like a header, but line 1 above it"},
		{"a,cAnArY\nname,password\nb,y\n", true, "error: line 2 looks like a header, but line 1"},
		{"Box;Pw\na;cAnArY\n\nname,user,password\nb,c,d\n", true, "error: line 4 looks like a header, but line 1"},
		{"name,code\na,cAnArY\n\nname,user,password\nb,c,d\n", true, "error: line 4 looks like a header, but line 1"},
		{"name,user,password\na,b,c\nname,password,user\nd,cAnArY,f\n", true, "error: line 3 looks like the header of a second table"},
		{"name,user,password\na,b,c\n,,\nBox,Pw,\nd,cAnArY,\n", true, "error: line 4 looks like the header of a second table"},
		{"name,password\na,b\n\nservice,token\nd,cAnArY\n", true, "error: line 4 looks like the header of a second table"},
		{"name,password\na,b\nname;user;password\nd;e;cAnArY\n", true, "error: line 3 looks like the header of a second table"},
		{"key,value\nA,cAnArY\nA,y\n", false, "error: line 3 repeats the name"},
		{"title\n\nname,password\na,cAn,ArY\n", true, "error: line 4 has a value in column 3, which has no heading"},
		{"name,password\na,\"cAnArY\nb,y\n", true, "error: line 2 has a stray or unclosed quote"},
		{"name,password,Password\na,x,y\n", true, "error: line 1: the columns 2 and 3 have the same heading"},
		{"db,ann,cAnArY\n", true, "error: it has no header row"},
		{"description,key\nmail,cAnArY\n", true, "error: it has no header row"},
		{"", true, "error: it has no header row"},
		{"name,password\n", true, "error: it contains no fields"},
		{"name,password\na,x\nb,y\n", false, "error: it has 2 secrets for one path"},
		{"name,password\na,gr\xfcn\n", true, "error: line 2 is not UTF-8"},
	} {
		if got := imported(t, "a.csv", c.text, c.directory); !strings.Contains(got, c.want) || strings.Contains(got, "cAn") {
			t.Errorf("%q:\ngot  %s\nwant %s", c.text, got, c.want)
		}
	}
}

// Words such as "password" and "login" also occur in data and in titles, and a header may have few known headings.
func TestHeadersAreToldFromDataAndTitles(t *testing.T) {
	const (
		logins = "name,user,password\na,b,c\n"
		second = "error: line 3 looks like the header of a second table"
		stored = "{'a':{'password':'c','user':'b'}}"
	)
	for _, c := range []struct{ text, want string }{
		{"folder,type,name,fields,login_password\nServer,login,Password,,\n", "{'Server/Password':{'type':'login'}}"},
		{logins + "wifi password,host,\n", "'wifi password':{'user':'host'}} line 3: it resembles a header"},
		{logins + "PIN,user,abcd\n", "'PIN':{'password':'abcd','user':'user'}"},
		{logins + "\nrouter,user,password\n", "'router':{'password':'password','user':'user'}"},
		{"folder,name,user,password\nServer,Token,root,abc\n", "{'Server/Token':{'password':'abc','user':'root'}}"},
		{"path,key,value\nserver,password,abc\n", "{'server':{'password':'abc'}}"},
		{logins + "Admin password,User,Host\ncAnArY,e,f\n", second},
		{logins + "Password,Name,Team,Floor\ncAnArY,e,f\n", second},
		{logins + "Password,Host,Team\ncAnArY,e,f\n", second},
		{logins + "\nAPI Key,Vendor,Owner\ncAnArY,e,f\n", "error: line 4 looks like the header of a second table"},
		{logins + "\nLicense Keys (prod),Product,Owner\ncAnArY,e,f\n", "error: line 4 looks like the header of a second table"},
		{logins + "\nAPI Key,Vendor,2FA\n", "line 4: it resembles a header"},
		{logins + "API Key,Vendor,Owner\n", "line 3: it resembles a header"},
		{logins + "\nAPI Key,owner,swordfish\n", "'API Key':{'password':'swordfish','user':'owner'}"},

		{"Exported,2026-03-01,Ann\n\n" + logins, stored},
		{"Wifi password,Berlin\n" + logins, stored},
		{"Customer:,Acme,Berlin\nAuthor:,Ann,IT\n" + logins, stored},
		{"Title,Logins,2026\n\n" + logins, stored},
		{"web1,deploy,cAnArY\n\nora,system,password\n", "error: line 3 looks like a header, but line 1"},
		{"Box,Who,Code\nweb1,deploy,cAnArY\n\n" + logins, "error: line 4 looks like a header, but line 1"},

		{"Account,Number\na,1\n", "{'a':{'number':'1'}} line 1: it has few known headings"},
		{"service,Access key\na,x\n", "{'a':{'access_key':'x'}}"},
		{"service,password,2FA,IPv4\na,x,,\n", "{'a':{'password':'x'}}"},
		{"IPv4,name\nx,a\n", "{'a':{'ipv4':'x'}}"},
		{"service,cAnArY\napp,y\n", "error: it has no header row"},
		{"account,admin,cAnArY\nmail,bob,y\n", "error: it has no header row"},
		{"account,cAnArY7\napp,y\n", "error: it has no header row"},
		{"app,y\naccount,cAnArY\n", "error: it has no header row"},
	} {
		got := imported(t, "a.csv", c.text, true)
		if !strings.Contains(got, c.want) || strings.Contains(got, "cAn") {
			t.Errorf("%q:\ngot  %s\nwant %s", c.text, got, c.want)
		}
	}
}
