"""Runs the integration tests of hvac, Vault's client in Python, against this store.

hvac's tests start a Vault of their own for each class. Loaded as a plug-in of pytest, this
file gives them a new cluster of "conclave dev" instead:

    cd HVAC                          # a checkout of github.com/hvac/hvac
    PYTHONPATH=.:CONCLAVE/bench/hvac CONCLAVE=/path/to/conclave NODES=3 \\
        python3 -m pytest -o addopts= -p conclave_hvac tests/integration_tests/api/system_backend …

The tests of LDAP need slapd; see ldap_test.py. Two tests decode a root token with the vault command.
With three nodes each request goes to the next one, but for those that concern one node.
"""

import itertools
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
import urllib.parse
from collections.abc import Callable

import requests
from hvac import Client

from tests import utils
from tests.utils import hvac_integration_test_case, server_manager

CONCLAVE = os.environ.get("CONCLAVE", "conclave")
NODES = os.environ.get("NODES", "1")

# What is asked of one node and not of the cluster.
OF_NODE = re.compile(r"/v1/sys/(seal|unseal|seal-status|health|leader|init)$")

utils.get_vault_version_string.cache = "1.17.0"  # as the store says of itself; decides which tests there are


class Turns(requests.Session):
    """Sends each request to the next node of the cluster at hand."""

    nodes: list = []
    turn = itertools.count()

    def request(self, method, url, **rest):
        parts = urllib.parse.urlsplit(url)
        if parts.netloc in self.nodes and not OF_NODE.match(parts.path):
            node = self.nodes[next(self.turn) % len(self.nodes)]
            url = urllib.parse.urlunsplit(parts._replace(netloc=node))
        return super().request(method, url, **rest)


class Cluster:
    """Stands in for hvac's ServerManager."""

    authority = None  # file with the certificate of the cluster at hand

    def __init__(self, **_):
        self.client = self.process = None

    def start(self):
        self.dir = tempfile.mkdtemp(prefix="hvac-")
        told = os.path.join(self.dir, "environment")
        hold = 'env >"$0.new" && mv "$0.new" "$0" && exec cat >/dev/null'  # until stop
        data = os.path.join(self.dir, "data")
        command = [CONCLAVE, "dev", "--nodes", NODES, "--port", "0", "--dir", data]
        self.process = subprocess.Popen([*command, "--", "sh", "-c", hold, told], stdin=subprocess.PIPE)
        while not os.path.exists(told):
            if self.process.poll() is not None:
                raise RuntimeError("conclave dev ended")
            time.sleep(0.05)
        with open(told) as f:
            env = dict(line.rstrip("\n").split("=", 1) for line in f if "=" in line)
        with open(os.path.join(data, "dev.json")) as f:
            home = json.load(f)
        Cluster.authority, self.root_token, self.keys = env["VAULT_CACERT"], env["VAULT_TOKEN"], home["shares"]
        Turns.nodes = ["127.0.0.1:%d" % node["base_port"] for node in home["nodes"]]
        self.client = create_client(env["VAULT_ADDR"], token=self.root_token)
        # The tests expect nothing there, as after an initialisation.
        self.client.sys.disable_secrets_engine("secret")

    def initialize(self):
        """Has been done."""

    def unseal(self):
        for address in self.get_active_vault_addresses():
            create_client(address).sys.submit_unseal_keys(self.keys)

    def restart_vault_cluster(self, perform_init=True):
        self.stop()
        self.start()

    def get_active_vault_addresses(self):
        return ["https://" + node for node in Turns.nodes]

    def stop(self):
        self.client = None
        if self.process:
            self.process.stdin.close()
            self.process.wait()
            self.process = None
            shutil.rmtree(self.dir)


def create_client(url, use_env=False, session=None, **rest):
    """Stands in for hvac's function, which knows the certificate of its own server only."""
    session = session or Turns()
    session.verify, session.cert = Cluster.authority, (config_file("client-cert.pem"), config_file("client-key.pem"))
    return Client(url=url, session=session, verify=Cluster.authority, cert=session.cert, **rest)


def config_file(name: str, find: Callable[[str], str] = utils.get_config_file_path) -> str:
    """Stands in for hvac's function. Tests that make the server call itself pass it the server's certificate."""
    return Cluster.authority if name == "server-cert.pem" and Cluster.authority else find(name)


utils.get_config_file_path = config_file


for module in (utils, server_manager, hvac_integration_test_case):
    module.create_client = create_client
    module.ServerManager = Cluster
