"""Stands in for python-ldap-test, which hvac's tests of LDAP import, with a real OpenLDAP."""

import os
import shutil
import socket
import subprocess
import tempfile
import time

SETTINGS = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
database mdb
directory {dir}
suffix "{base[dn]}"
rootdn "{bind_dn}"
rootpw {password}
"""


def ldif(entry):
    classes = entry["objectclass"]
    lines = ["dn: " + entry["dn"]] + ["objectClass: " + c for c in ([classes] if isinstance(classes, str) else classes)]
    return "\n".join(lines + ["%s: %s" % pair for pair in entry["attributes"].items()]) + "\n\n"


class LdapServer:
    def __init__(self, config):
        self.config = config

    def start(self):
        c, self.dir = self.config, tempfile.mkdtemp(prefix="hvac-ldap-")
        settings = os.path.join(self.dir, "slapd.conf")
        with open(settings, "w") as f:
            f.write(SETTINGS.format(dir=self.dir, **c))
        entries = "".join(map(ldif, [c["base"], *c["entries"]]))
        subprocess.run(["slapadd", "-s", "-f", settings], input=entries, text=True, check=True)  # -s: hvac's entries break the schema
        self.process = subprocess.Popen(["slapd", "-d", "0", "-f", settings, "-h", "ldap://127.0.0.1:%d" % c["port"]])
        while self.process.poll() is None:
            with socket.socket() as s:
                if s.connect_ex(("127.0.0.1", c["port"])) == 0:
                    return
            time.sleep(0.05)
        raise RuntimeError("slapd ended")

    def stop(self):
        self.process.terminate()
        self.process.wait()
        shutil.rmtree(self.dir)
