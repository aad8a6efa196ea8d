"""The usual roles on a cluster, with workload identity in place of access keys."""

from __future__ import annotations

import json

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.credentials import Credentials

from api.python.access_model import Identity
from api.python.access_roles import check_roles, roles
from api.python.access_teams import ROLE_SECRET, Client, Teams
from e2e.installation import Installation
from e2e.test_workload_identity import ONCE, endpoints

LABEL = "access-test"


def secret(name: str, entries: dict[str, str], **labels: str) -> dict:
    metadata = {"name": name, "labels": labels | {LABEL: "true"}}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": entries}


def role_secret(installation: Installation, who: Identity) -> dict:
    entries = {"roleName": who.name, "accountId": who.account, "allow": json.dumps(who.allow)}
    entries["serviceAccounts"] = f"{installation.namespace}/default"
    return secret(f"role-{who.name}", entries, **{"anabranch.dev/credentials": "role"})


@pytest.mark.nightly
@pytest.mark.every_night
def test_the_usual_roles_reach_only_what_their_rules_name(installation: Installation) -> None:
    # One gateway, because another one can see a new policy a moment later.
    endpoint = endpoints(installation)[0]
    secrets = [role_secret(installation, who) for who in roles("role")]
    secrets.append(secret("channel-role-delivery", ROLE_SECRET))
    installation.kubectl("apply", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": secrets}))
    token = installation.kubectl("create", "token", "default", f"--audience=anabranch/{installation.namespace}").strip()
    sts = boto3.client("sts", "us-east-1", endpoint_url=endpoint, config=ONCE.merge(Config(signature_version=UNSIGNED)))

    def assume(who: Identity) -> Client:
        keys = sts.assume_role_with_web_identity(RoleArn=who.arn, RoleSessionName="test", WebIdentityToken=token)["Credentials"]
        return Client(endpoint, Credentials(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"]))

    _, access_key, secret_key = installation.access()
    admin = Client(endpoint, Credentials(access_key, secret_key))
    try:
        teams = Teams(admin)
        check_roles(teams, [(who, assume(who)) for who in roles("role")])
        teams.remove()
    finally:
        installation.kubectl("delete", "secrets", f"--selector={LABEL}")
