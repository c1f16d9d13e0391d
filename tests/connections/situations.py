"""The rules under "Connecting to the servers" in docs/reference/protocol.md, as one table for every client.

    situations.py                          lists the situations, with their tags
    situations.py DIR CLIENTS SITUATION    runs one, side by side for each client of a comma-separated list

DIR holds the certificates that connections_spec.lua makes.

A driver reads one command per line, and prints the name of the server that responded, or "error" and a message:
`read`, `write`, `register`, `beat` (a heartbeat), `retry` (a read through the client's own retries, if it has any), and
`watch`, which keeps a watch open from then on. Lua's member also has `call`, a write through the command's client.
"""
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import tempfile
import time

from mock import Mock
from table import HERE, NODE, VEENA, Table, eventually

DRIVERS = {
    "command": [VEENA, "--timeout", "8s", "run", HERE + "/driver.lua"],
    "lua": [VEENA, "run", HERE + "/driver.lua", "library"],
    "go": [os.path.dirname(VEENA) + "/connections-driver"],
    "python": [sys.executable, "-B", HERE + "/driver.py"],
    "node": [NODE, HERE + "/driver.mjs"],
}
table = Table()
situation = table.situation


class Lab:
    def __init__(self, directory, client, stack):
        self.directory, self.client, self.stack = directory, client, stack
        self.is_member = client != "command"
        self.resolver = stack.enter_context(tempfile.NamedTemporaryFile("w", dir=directory)).name
        self.resolve("fail")

    def resolve(self, text):
        with open(self.resolver + ".new", "w") as file:
            file.write(text)
        os.replace(self.resolver + ".new", self.resolver)

    def server(self, name, mode="ready", host="127.0.0.1", port=0, certificate=None):
        tls = certificate and ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if tls:
            tls.load_cert_chain(f"{self.directory}/{certificate}.pem", f"{self.directory}/{certificate}.key")
        return Mock(name, mode, host, port, tls)

    def closed_port(self):
        reserved = self.stack.enter_context(socket.socket())
        reserved.bind(("127.0.0.1", 0))
        return "127.0.0.1:%d" % reserved.getsockname()[1]

    def spawn(self, argv):
        process = subprocess.Popen(argv, env=self.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def start(self, *urls, cacert="ca.pem", **variables):
        self.env = {"VEENA_URL": ",".join(getattr(url, "url", url) for url in urls), "VEENA_TOKEN": "veena_secret",
                    "PYTHONPATH": HERE + "/../../contrib/python", "LD_PRELOAD": os.environ["RESOLVER_LIBRARY"],
                    "TEST_RESOLVER": self.resolver, "GODEBUG": "netdns=cgo", **variables}
        if "https:" in self.env["VEENA_URL"]:
            self.env["VEENA_CACERT"] = f"{self.directory}/{cacert}"
        self.driver = self.spawn(DRIVERS[self.client])

    def send(self, command="read"):
        print(command, file=self.driver.stdin, flush=True)
        line = self.driver.stdout.readline().strip()
        assert line, "the driver has ended"
        return line

    def watch(self):
        if self.is_member:
            self.send("watch")
        else:
            self.spawn([VEENA, "watch"])

    def reaches(self, name, command="read", attempts=2):
        results = []
        while name not in results:
            assert len(results) < attempts, f"expected {name}, got {results}"
            results.append(self.send(command))

    def fails(self, command="read"):
        result = self.send(command)
        assert result.startswith("error"), result
        return result

    def learn(self, server, *listed):
        """Returns whether the member then claims to learn."""
        server.listed = [getattr(other, "address", other) for other in listed]
        for _ in range(2):
            self.reaches(server.name, "beat", attempts=1)
        return server.got("/v1/beat")[-1].headers["X-Veena-Learns"] == "true"

    def never_uses(self, learned, configured):
        """After a failure, the client stays with its configured server."""
        configured.mode = "login_page"
        for _ in range(2):
            self.fails("beat")
        configured.mode = "ready"
        self.reaches(configured.name, "beat")
        assert not any(request.headers["Authorization"] for request in learned.requests)


# ---- failover ----

@situation()
def leaves_a_closed_port(lab):
    lab.start(lab.closed_port(), lab.server("b"))
    lab.reaches("b")


@situation(login_page="login_page", missing_page="missing_page", gateway_page="gateway_page", cut_off_body="cut_off",
           body_cut_off_by_a_proxy="cut_off_by_proxy", server_that_is_not_ready="not_ready")
def leaves_a(lab, mode):
    a = lab.server("a", mode)
    lab.start(a, lab.server("b"))
    lab.reaches("b")
    eventually("the connections are dropped", lambda: "open" not in a.connections)


@situation()
def reconnects_behind_one_address(lab):
    lab.start(lab.server("a", "balancer"))
    lab.reaches("a")


@situation(overload="overloaded", refusal="not_found")
def keeps_its_connection_after(lab, mode):
    a = lab.server("a", mode)
    lab.start(a)
    for _ in range(3):
        lab.fails()
    a.mode = "ready"
    lab.reaches("a", attempts=1)
    assert len(a.connections) == 1, a.connections


def leaves_the_first_address_of_a_name(lab, mode):
    b = lab.server("b", host="127.0.0.3", certificate="server")
    lab.server("a", mode, host="127.0.0.2", port=b.port, certificate="server")
    lab.resolve("up 127.0.0.2,127.0.0.3")
    lab.start(f"https://all.test:{b.port}")
    lab.reaches("b")
    lab.reaches("b", "write", attempts=1)


situation(if_it_is_not_ready="not_ready")(leaves_the_first_address_of_a_name)
situation("slow", if_it_is_frozen="frozen")(leaves_the_first_address_of_a_name)


@situation("slow")
def takes_its_watch_from_a_frozen_server(lab):
    a, b = lab.server("a"), lab.server("b")
    lab.start(a, b)
    lab.watch()
    eventually("a watch", lambda: a.got("/v1/watch"))
    a.mode = "frozen"
    lab.reaches("b")
    eventually("the watch follows", lambda: b.got("/v1/watch"), seconds=10)  # Its own limit on silence is longer.


@situation()
def sends_a_write_once(lab):
    a, b = lab.server("a", "dropping_writes"), lab.server("b")
    lab.start(a, b)
    lab.reaches("a")
    lab.fails("write")
    assert len(a.got("/v1/write")) == 1 and not b.got("/v1/write")
    lab.reaches("b", "write", attempts=1)


@situation()
def sends_no_write_twice_after_a_proxys_page(lab):
    lab.start(lab.server("a", "missing_page"), b := lab.server("b"))
    lab.reaches("b", "write")
    assert len(b.got("/v1/write")) == 1


@situation()
def writes_through_a_proxy_that_hides_the_probes(lab):
    lab.start(lab.server("a", "own_health_page"), lab.server("b"))
    lab.reaches("a", "write", attempts=1)


@situation()
def reports_a_response_of_another_type_at_once(lab):
    a, b = lab.server("a", "text"), lab.server("b")
    lab.start(a, b)
    lab.fails("retry")
    assert len(a.got("/v1/read")) == 1
    a.mode = "ready"
    lab.reaches("a", attempts=1)


# ---- names, certificates and proxies ----

@situation(fails="fail", hangs="hang")
def keeps_its_addresses_while_dns(lab, outage):
    a, b = lab.server("a", "closing"), lab.server("b")
    lab.resolve("up")
    resolved = pathlib.Path(lab.resolver + ".log")
    lab.start(f"a.test:{a.port}", f"b.test:{b.port}", TEST_RESOLVED=str(resolved))
    for _ in range(3):
        lab.reaches("a", attempts=1)
    eventually("the background lookup", lambda: "b.test" in resolved.read_text())
    lab.resolve(outage)
    lab.reaches("a", attempts=1)
    a.mode = "not_ready"
    lab.reaches("b")


@situation()
def follows_a_changed_address(lab):
    b = lab.server("b", host="127.0.0.3")
    a = lab.server("a", host="127.0.0.2", port=b.port)
    lab.resolve("up 127.0.0.2")
    lab.start(f"all.test:{b.port}")
    lab.reaches("a", attempts=1)
    lab.resolve("up 127.0.0.3")
    a.mode = "not_ready"
    lab.reaches("b")


@situation(an_intermediate_ca="intermediate.pem", a_bundle_from_windows="bundle.pem")
def trusts(lab, cacert):
    lab.start(lab.server("a", certificate="below"), cacert=cacert)
    lab.reaches("a", attempts=1)


@situation()
def trusts_no_other_ca(lab):
    lab.start(a := lab.server("a", certificate="server"), cacert="intermediate.pem")
    lab.fails()
    assert not a.requests


@situation(with_a_ca="server", without_a_ca=None)
def chooses_the_scheme_of_a_bare_address(lab, certificate):
    a = lab.server("a", certificate=certificate)
    lab.start(f"127.0.0.1:{a.port}", VEENA_CACERT=f"{lab.directory}/ca.pem" if certificate else "")
    lab.reaches("a", attempts=1)


@situation()
def sends_nothing_in_clear_to_a_bare_address_with_a_ca(lab):
    a = lab.server("a")
    lab.start(f"127.0.0.1:{a.port}", VEENA_CACERT=f"{lab.directory}/ca.pem")
    lab.fails()
    assert not a.requests


@situation()
def uses_a_proxy_except_for_loopback(lab):
    proxy, a = lab.server("proxy"), lab.server("a")
    lab.start(a, "http://far.test:7942", http_proxy=proxy.url)
    lab.reaches("a", attempts=1)
    assert not proxy.requests
    a.mode = "not_ready"
    lab.reaches("proxy")
    assert proxy.requests[-1].path == "http://far.test:7942/v1/read"


@situation(all_proxy="all_proxy", all_proxy_in_upper_case="ALL_PROXY")
def uses_the_proxy_in(lab, variable):
    lab.start("http://far.test:7942", **{variable: lab.server("proxy").url})
    lab.reaches("proxy", attempts=1)


@situation("network", a_network={"no_proxy": "10.0.0.0/8, 192.0.2.0/24"}, an_address={"NO_PROXY": "::1,192.0.2.1"},
           everything={"no_proxy": "*"})
def bypasses_the_proxy_for(lab, variables):
    lab.start(lab.server("a", host="192.0.2.1"), http_proxy=lab.server("proxy").url, **variables)
    lab.reaches("a", attempts=1)


@situation("network")
def uses_the_proxy_outside_of_the_exempt_networks(lab):
    lab.start(lab.server("a", host="192.0.2.1"), http_proxy=lab.server("proxy").url,
              no_proxy="192.0.2.128/25,2.1,fd00::/8,192.0.2.1/99")
    lab.reaches("proxy", attempts=1)


@situation("network")
def ignores_http_proxy_in_upper_case(lab):
    lab.start(lab.server("a", host="192.0.2.1"), HTTP_PROXY=lab.server("proxy").url)
    lab.reaches("a", attempts=1)


@situation("libraries")
def names_a_proxy_that_fails(lab):
    proxy = lab.server("proxy", "gateway_page")
    lab.start("http://far.test:7942", http_proxy=f"http://ann:secret@{proxy.address}")
    error = lab.fails()
    assert f"through the proxy {proxy.address}" in error and "secret" not in error, error


# ---- learning ----

@situation(over_https="server", over_http=None)
def learns_only_as_a_member(lab, certificate):
    a, b = lab.server("a", certificate=certificate), lab.server("b", certificate=certificate)
    lab.start(a)
    listed = [b] if certificate else [a, b]
    assert lab.learn(a, *listed) == lab.is_member
    if not lab.is_member:
        return lab.never_uses(b, a)
    a.mode = "not_ready"
    lab.reaches("b", "beat")
    assert lab.learn(b, b), "a configured address has been in the list"
    a.mode, b.mode = "ready", "not_ready"
    lab.reaches("a", "beat")


@situation()
def learns_nothing_over_http_from_a_list_without_its_address(lab):
    a, b = lab.server("a"), lab.server("b")
    lab.start(a)
    assert not lab.learn(a, b)
    lab.never_uses(b, a)


@situation()
def learns_nothing_when_that_is_turned_off(lab):
    a, b = lab.server("a"), lab.server("b")
    lab.start(a, VEENA_LEARN_SERVERS="off")
    assert not lab.learn(a, a, b)
    lab.never_uses(b, a)


@situation("members")
def replaces_the_list(lab):
    a, b = lab.server("a"), lab.server("b")
    lab.start(a)
    lab.learn(a, a, b)
    lab.learn(a, a)
    lab.never_uses(b, a)


@situation("members")
def ignores_malformed_addresses(lab):
    a, b = lab.server("a"), lab.server("b")
    lab.start(a)
    assert not lab.learn(a, a, "", "a:b:c", f"ann@{b.address}", b.address + "/path", "http://" + b.address)
    lab.never_uses(b, a)


@situation("members", certificate=("foreign", "c1"), name=("elsewhere", "c1"), scheme=(None, "c1"),
           cluster=("server", "c2"))
def sends_no_credentials_to_a_learned_server_with_another(lab, kind):
    a, b = lab.server("a", certificate="server"), lab.server("b", certificate=kind[0])
    b.cluster = kind[1]
    lab.start(a)
    lab.learn(a, a, b)
    lab.never_uses(b, a)
    assert b.connections


@situation("members", "network")
def reaches_a_learned_server_as_it_does_the_configured_one(lab):
    proxy, a, b = lab.server("proxy"), lab.server("a", host="192.0.2.1"), lab.server("b", host="192.0.2.2")
    lab.start(a, http_proxy=proxy.url, no_proxy="192.0.2.1")
    assert lab.learn(a, a, b)
    a.mode = "not_ready"
    lab.reaches("b", "beat")
    if lab.client == "lua":
        lab.reaches("b", "call", attempts=1)
    assert not proxy.requests


@situation("members", "network")
def learns_loopback_only_from_loopback(lab):
    a, b, c = lab.server("a", host="192.0.2.1"), lab.server("b"), lab.server("c", host="192.0.2.1")
    lab.resolve("up")
    lab.start(a)
    # The client resolves a name in the background, and knows only afterwards that it means loopback.
    eventually("the name is rejected", lambda: not lab.learn(a, a, f"b.test:{b.port}", c))
    assert lab.learn(a, a, c)
    assert not lab.learn(a, a, b, f"localhost:{b.port}", f"0.0.0.0:{b.port}", f"b.test:{b.port}", c)
    a.mode = "not_ready"
    lab.reaches("c", "beat")
    assert not b.connections


@situation("members", "slow")
def prefers_a_configured_address(lab):
    # A stall can use up b's head start, and then either server may win. No stall makes the probe of c early.
    for _ in range(3):
        a, b, c = lab.server("a"), lab.server("b"), lab.server("c")
        lab.start(a, b)
        b.listed = [c.address]
        lab.learn(a, c, a, b)
        a.mode, started = "not_ready", time.monotonic()
        results = [lab.send("beat") for _ in range(2)]
        assert all(request.time - started > 0.09 for request in c.requests), "b had no head start"
        if "c" not in results:
            break
    assert "b" in results, results


@situation("members")
def is_not_held_up_by_unreachable_learned_addresses(lab):
    a, silent = lab.server("a"), [lab.server("silent", "frozen") for _ in range(4)]
    lab.start(a)
    lab.learn(a, *silent, a)
    a.mode = "not_ready"
    lab.fails("beat")
    a.mode = "ready"
    lab.reaches("a", "beat", attempts=1)
    assert not any(server.got("/v1/") for server in silent)


@situation("members")
def spends_no_heartbeat_on_a_frozen_next_address(lab):
    a = lab.server("a")
    lab.start(a, lab.server("b", "frozen"), lab.server("c"), VEENA_LEARN_SERVERS="off")
    lab.learn(a, a)
    a.mode = "not_ready"
    lab.reaches("c", "beat")


@situation("members", overload="overloaded", failed_login="unauthenticated")
def leaves_a_learned_address_after(lab, mode):
    a, b, c = lab.server("a"), lab.server("b"), lab.server("c", "not_ready")
    lab.start(a)
    b.listed = [a.address, b.address, c.address]
    lab.learn(a, a, b, c)
    a.mode = "not_ready"
    lab.reaches("b", "beat")
    c.listed = b.listed
    a.mode, b.mode, c.mode = "frozen", mode, "ready"
    lab.reaches("c", "beat")
    a.mode, c.mode = "ready", mode
    lab.reaches("a", "beat")


# ---- behind a balancer that chooses a server for each request ----

@situation("members", with_learning="on", without_learning="off")
def repeats_a_waiting_heartbeat(lab, learning):
    lab.start(a := lab.server("a"), VEENA_LEARN_SERVERS=learning)
    lab.learn(a, lab.closed_port())
    a.mode = "two_frozen_turns"
    lab.reaches("a", "beat", attempts=1)


@situation("members", heartbeat_behind_a_balancer=("beat", False, True), heartbeat_to_a_server=("beat", True, False),
           registration=("register", False, False))
def waits_for_a_slow(lab, kind):
    command, is_listed, is_repeated = kind
    lab.start(a := lab.server("a"), VEENA_LEARN_SERVERS="off")
    a.listed, a.awaits_repeat = [a.address if is_listed else lab.closed_port()], is_repeated
    lab.reaches("a", "beat", attempts=1)  # The first heartbeat is never repeated, so no copy of it arrives late.
    a.requests.clear()
    a.mode = "slow_and_then_overloaded"
    lab.reaches("a", command, attempts=1)
    assert (len(a.requests) > 1) == is_repeated, a.requests


@situation("python")
def uses_newly_assigned_urls(lab):
    lab.start(lab.server("a"))
    lab.reaches("a", attempts=1)
    lab.reaches("b", lab.server("b").url, attempts=1)


if __name__ == "__main__":
    table.main(Lab)
