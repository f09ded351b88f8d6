package differential

import "testing"

func TestUserpass(t *testing.T) {
	t.Parallel()
	p := sharedPair(t, "sys/auth/userpass")
	p.write("sys/auth/userpass", object{"type": "userpass"})
	p.write("auth/userpass/users/Ann", object{"password": "correct horse battery", "token_policies": "a,b", "token_ttl": "20m", "token_max_ttl": "1h"})
	p.same("GET", "auth/userpass/users/ann", nil, "token_policies", "token_ttl", "token_max_ttl", "token_type", "token_num_uses")
	for _, name := range []string{"ann", "ANN"} {
		if !p.sameLogin("auth/userpass/login/"+name, object{"password": "correct horse battery"}).Accepted {
			t.Errorf("%s cannot log in", name)
		}
	}
	p.same("POST", "auth/userpass/login/ann", object{"password": "wrong"})
	p.same("POST", "auth/userpass/login/nobody", object{"password": "wrong"})
}
