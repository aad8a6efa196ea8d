"""TLS as in libpq, a bounded number of connections, and a real PgBouncer in transaction mode."""

from __future__ import annotations

import os
import shutil
import subprocess
from pipes.programs import Postgres
from pipes.stand_ins import Authority, manifests, put
from pipes.test_formats import LEASE, store

import psycopg

from harness.kinesis import eventually
from harness.ports import free_port
from harness.service import Service

HBA = """
hostssl all certified 127.0.0.1/32 trust clientcert=verify-ca
hostssl all encrypted 127.0.0.1/32 trust
host all scram 127.0.0.1/32 scram-sha-256
hostnossl all plain 127.0.0.1/32 trust
host all postgres 127.0.0.1/32 trust
"""


def test_each_sslmode_connects_as_libpq_does(server, kinesis, make_stream, start_pipe, tmp_path):
    authority = Authority(tmp_path)
    authority.issue("other", "/CN=other")
    ca, client = f"sslrootcert={tmp_path}/ca.crt", f"sslcert={tmp_path}/client.crt&sslkey={tmp_path}/client.key"
    # The name `localhost` is not in the certificate.
    by_name = "postgres@localhost:PORT/postgres?hostaddr=127.0.0.1&"
    here = "127.0.0.1:PORT/postgres"
    has_tls = {
        f"postgres@{here}": True,
        f"postgres@{here}?sslmode=disable": False,
        f"postgres@{here}?sslmode=allow": False,
        f"encrypted@{here}?sslmode=allow": True,
        f"plain@{here}?sslmode=prefer": False,
        f"postgres@{here}?sslmode=require": True,
        f"scram:right@{here}?channel_binding=require": True,
        f"{by_name}sslmode=verify-ca&{ca}": True,
        f"certified@{here}?sslmode=verify-full&{ca}&{client}": True,
    }
    denied = [
        f"{by_name}sslmode=verify-full&{ca}",
        f"postgres@{here}?sslmode=require&sslrootcert={tmp_path}/other.crt",
        f"plain@{here}?sslmode=require",
        f"scram:wrong@{here}",
        f"certified@{here}?sslmode=require",
    ]
    with Postgres() as postgres:
        data = postgres.directory / "data"
        for file in ("ca.crt", "server.crt", "server.key"):
            shutil.chown(shutil.copy(tmp_path / file, data), data.owner())
        (data / "pg_hba.conf").write_text(HBA)
        with (data / "postgresql.conf").open("a") as settings:
            settings.write("ssl = on\nssl_ca_file = 'ca.crt'\n")
        postgres.query("""
            CREATE USER certified SUPERUSER; CREATE USER encrypted SUPERUSER; CREATE USER plain SUPERUSER;
            CREATE USER scram SUPERUSER PASSWORD 'right';
            CREATE FUNCTION has_tls() RETURNS bool LANGUAGE sql AS 'SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()'""")
        postgres.stop()
        postgres.start()
        url = lambda rest: f"postgresql://{rest.replace('PORT', str(postgres.port))}"  # noqa: E731

        def with_libpq(rest: str) -> bool | None:
            try:
                with psycopg.connect(url(rest), gssencmode="disable") as connection:
                    return connection.execute("SELECT has_tls()").fetchone()[0]
            except psycopg.OperationalError:
                return None

        expected = [*has_tls.values(), *[None] * len(denied)]
        assert [with_libpq(it) for it in (*has_tls, *denied)] == expected
        from_secrets = {
            "url": url(f"certified@{here}"),
            "tls": {"ca": {"name": "tls", "key": "ca.crt"}, "clientCertificate": "tls"},
        }
        targets, expected = [from_secrets, *({"url": url(it)} for it in (*has_tls, *denied))], [True, *expected]
        stream, pipes = make_stream(), {}
        for at, target in enumerate(targets):
            postgres.query(f"CREATE TABLE t{at} (id int, tls bool DEFAULT has_tls())")
            pipes[f"{stream}-{at}x"] = {"stream": stream, "to": {"postgresql": {**target, "table": f"t{at}"}}}
        # For a pipe with a zero-based lease, `require` checks the certificate, unless the pipe has a CA.
        former = {f"{stream}-former": "", f"{stream}-former-with-ca": f"&{ca}"}
        postgres.query("CREATE TABLE former (pipe text DEFAULT current_setting('application_name'), id int)")
        store(server, {f"lease/{name}": LEASE for name in former})
        for name, query in former.items():
            target = {"url": url(f"postgres@{here}?sslmode=require&application_name={name}{query}"), "table": "former"}
            pipes = {name: {"stream": stream, "to": {"postgresql": target}}} | pipes
        put(kinesis, stream, {"id": 1})
        process = start_pipe(manifests(pipes, tls=authority.secret()))
        for name in [*list(pipes)[-len(denied) :], f"{stream}-former"]:
            is_told = lambda line, name=name: name in line and ("tls.ca" in line or "sslmode" in line)  # noqa: E731
            eventually(lambda is_told=is_told: any(map(is_told, process.log().splitlines())), what=f"the reason of {name}")
        found = "SELECT " + ", ".join(f"(SELECT tls FROM t{at})" for at in range(len(targets)))
        eventually(lambda: postgres.query(found) == [tuple(expected)], what="the rows")
        eventually(lambda: postgres.query("SELECT pipe FROM former"), what="a row of a pipe with a zero-based lease")
        assert postgres.query("SELECT pipe FROM former") == [(f"{stream}-former-with-ca",)]

        # Without extensions, `openssl x509` writes version 1 of X.509, which rustls cannot verify.
        request = subprocess.check_output(["openssl", "req", "-new", "-key", data / "server.key", "-subj", "/CN=old"])
        sign = ["openssl", "x509", "-req", "-signkey", data / "server.key", "-out", data / "server.crt"]
        subprocess.run(sign, input=request, check=True, capture_output=True)
        postgres.stop()
        postgres.start()
        put(kinesis, stream, {"id": 2})
        eventually(lambda: postgres.query("SELECT tls FROM t1 WHERE id = 2") == [(True,)], what="a row with the default mode")


def test_many_shards_share_four_connections_through_pgbouncer(kinesis, make_stream, start_pipe, postgres):
    port, settings = free_port(), postgres.directory / "pgbouncer.ini"
    settings.write_text(f"""[databases]
postgres = host=127.0.0.1 port={postgres.port} user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 3
server_round_robin = 1
max_client_conn = 5
""")
    user = ["-u", "postgres"] if os.geteuid() == 0 else []
    program = shutil.which("pgbouncer") or "/usr/sbin/pgbouncer"
    with Service([program, *user, settings], port=port):
        postgres.query("CREATE TABLE bounced (id int PRIMARY KEY, at timestamptz DEFAULT now())")
        stream = make_stream(16)
        to = {"postgresql": {"url": f"postgresql://postgres@127.0.0.1:{port}/postgres", "table": "bounced"}}
        process = start_pipe(manifests({stream: {"to": to, "batch": {"records": 10}}}))
        kinesis.put_records(
            StreamName=stream, Records=[{"Data": f'{{"id": {it}}}', "PartitionKey": str(it)} for it in range(500)]
        )
        eventually(lambda: postgres.query("SELECT count(*) FROM bounced") == [(500,)], what="all rows")
        assert "prepared statement" not in process.log() and "max_client_conn" not in process.log()
