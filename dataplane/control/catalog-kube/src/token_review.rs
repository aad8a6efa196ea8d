//! Identifies the user behind a Kubernetes bearer token, and what that user may do with the streams of the namespace.
//!
//! Asks the API server with the token itself, so it needs no permission of its own. The rules of RBAC become permissions:
//!
//! | Resource | Verb | Allows |
//! |---|---|---|
//! | `datastreams` | `get`, `list` | to see streams, their load and their consumers |
//! | `datastreams` | `update`, `patch` | to split and merge shards, and to change settings |
//! | `datastreams` | `create`, `delete` | the same in the Kinesis API |
//! | `datastreams/records` | `get` | to read records |
//! | `datastreams/records` | `create` | to put records |
//! | `pipes` | `update`, `patch` | to pause, move and unblock pipes |
//! | `queues` | `create`, `update`, `patch`, `delete` | the same in the Kinesis API, if the rule names no objects |

use anabranch_access::{Caller, Permissions, Rule};
use anabranch_domain::AccountId;
use futures_util::future::BoxFuture;
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::authorization::v1::{
    ResourceRule, SelfSubjectRulesReview, SelfSubjectRulesReviewSpec,
};
use kube::api::PostParams;
use kube::config::AuthInfo;
use kube::{Api, Client, Config};

use crate::connect::client_for;

const GROUP: &str = "anabranch.dev";

/// The permissions for a resource and a verb.
const PERMISSIONS: [(&str, &str, &[&str]); 14] = [
    ("datastreams", "get", VIEWS),
    ("datastreams", "list", VIEWS),
    ("datastreams", "patch", CHANGES),
    ("datastreams", "update", CHANGES),
    ("datastreams", "create", &["kinesis:CreateStream"]),
    ("datastreams", "delete", &["kinesis:DeleteStream"]),
    (
        "datastreams/records",
        "get",
        &["kinesis:GetRecords", "kinesis:GetShardIterator"],
    ),
    ("datastreams/records", "create", &["kinesis:PutRecord*"]),
    ("pipes", "patch", &["anabranch:UpdatePipe"]),
    ("pipes", "update", &["anabranch:UpdatePipe"]),
    (
        "queues",
        "create",
        &["kinesis:CreateQueue", "kinesis:AssociateStreamsWithQueue"],
    ),
    ("queues", "patch", &["kinesis:UpdateQueue"]),
    ("queues", "update", &["kinesis:UpdateQueue"]),
    ("queues", "delete", &["kinesis:DeleteQueue"]),
];

/// The resource policy is a part of the manifest.
const VIEWS: &[&str] = &[
    "kinesis:Describe*",
    "kinesis:List*",
    "kinesis:GetResourcePolicy",
];

const CHANGES: &[&str] = &[
    "kinesis:SplitShard",
    "kinesis:MergeShards",
    "kinesis:Update*",
    "kinesis:IncreaseStreamRetentionPeriod",
    "kinesis:DecreaseStreamRetentionPeriod",
];

/// Reviews tokens for the streams of one namespace.
#[derive(Debug, Clone)]
pub struct TokenReviews {
    pub namespace: String,
    pub account: AccountId,
}

impl TokenReviews {
    /// Returns the user of `token`. The error says why it is denied.
    pub fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, String>> {
        Box::pin(self.ask(token))
    }

    async fn ask(&self, token: &str) -> Result<Caller, String> {
        let client = client_with(token).await?;
        let refused = |error: kube::Error| match error {
            kube::Error::Api(status) if status.code == 401 => {
                "The token is not valid for this cluster.".to_owned()
            }
            error => format!("The Kubernetes API does not answer: {error}"),
        };
        let reviews: Api<SelfSubjectReview> = Api::all(client.clone());
        let defaults = PostParams::default();
        let request = SelfSubjectReview::default();
        let review = reviews.create(&defaults, &request).await.map_err(refused)?;
        let user = review
            .status
            .and_then(|status| status.user_info?.username)
            .unwrap_or_default();

        let rules_request = SelfSubjectRulesReview {
            spec: SelfSubjectRulesReviewSpec {
                namespace: Some(self.namespace.clone()),
            },
            ..SelfSubjectRulesReview::default()
        };
        let reviews: Api<SelfSubjectRulesReview> = Api::all(client);
        let rules_review = reviews
            .create(&defaults, &rules_request)
            .await
            .map_err(refused)?;
        let rules = rules_review.status.unwrap_or_default();
        let permissions = Permissions::from_rules(permissions(&rules.resource_rules));
        Caller::user(self.account, &user_name(&user), permissions)
            .map_err(|error| error.to_string())
    }
}

async fn client_with(token: &str) -> Result<Client, String> {
    let mut config = Config::infer().await.map_err(|error| error.to_string())?;
    config.auth_info = AuthInfo {
        token: Some(token.to_owned().into()),
        ..AuthInfo::default()
    };
    client_for(&config).map_err(|error| error.to_string())
}

/// The characters of an IAM user name. `system:serviceaccount:prod:alice` becomes `system.serviceaccount.prod.alice`.
fn user_name(user: &str) -> String {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "+=,.@_-".contains(letter);
    let name = user
        .chars()
        .map(|letter| if is_allowed(letter) { letter } else { '.' });
    name.take(64).collect()
}

fn permissions(rules: &[ResourceRule]) -> Vec<Rule> {
    let has = |list: &Option<Vec<String>>, value: &str| {
        let mut list = list.iter().flatten();
        list.any(|entry| entry == value || entry == "*")
    };
    let mut permitted = Vec::new();
    for rule in rules.iter().filter(|rule| has(&rule.api_groups, GROUP)) {
        let has_verb = |verb: &str| {
            rule.verbs
                .iter()
                .any(|allowed| allowed == verb || allowed == "*")
        };
        let names = rule.resource_names.as_deref().unwrap_or_default();
        for (resource, verb, actions) in PERMISSIONS {
            if has(&rule.resources, resource) && has_verb(verb) {
                permitted.extend(permission(resource, actions, names));
            }
        }
    }
    permitted
}

/// `names` are those of objects of the kind `resource`. Without names, the rule is for all of them.
fn permission(resource: &str, actions: &[&str], names: &[String]) -> Option<Rule> {
    let no_tables: &[&str] = &[];
    if names.is_empty() {
        return Rule::parse(actions, &["*"], no_tables).ok();
    }
    if resource == "pipes" {
        return Rule::for_pipes(actions, names.to_vec()).ok();
    }
    // A permission names the stream of a queue, so it cannot be limited to the queues of such a rule.
    if resource == "queues" {
        return None;
    }
    // RBAC has no wildcards in names, so such a name stands for no object.
    let is_literal = |name: &&String| !name.contains(['*', '?', ':']);
    let streams: Vec<_> = names.iter().filter(is_literal).collect();
    Rule::parse(actions, &streams, no_tables).ok()
}

#[cfg(test)]
mod tests {
    use anabranch_access::{Owner, Policies, Resource, StreamPart, decide};

    use super::*;

    #[test]
    fn rules_of_rbac_become_permissions() {
        let rule = |resources: &[&str], verbs: &[&str], names: &[&str]| ResourceRule {
            api_groups: Some(vec![GROUP.to_owned()]),
            resources: Some(resources.iter().map(ToString::to_string).collect()),
            verbs: verbs.iter().map(ToString::to_string).collect(),
            resource_names: Some(names.iter().map(ToString::to_string).collect()),
        };
        let rules = [
            rule(&["datastreams"], &["get", "list"], &[]),
            rule(&["datastreams/records"], &["get"], &["orders"]),
            rule(&["datastreams/records"], &["get"], &["*"]),
            rule(&["pipes"], &["update"], &["orders"]),
            rule(&["queues"], &["create"], &[]),
            rule(&["queues"], &["delete"], &["orders"]),
            rule(&["shardpools"], &["delete"], &[]),
        ];
        let account = "000000000000".parse().expect("an account");
        let permissions = Permissions::from_rules(permissions(&rules));
        let user = user_name("system:serviceaccount:prod:alice");
        let caller = Caller::user(account, &user, permissions).expect("a valid name");
        let arn = |stream: &str| {
            let arn = format!("arn:aws:kinesis:us-east-1:000000000000:stream/{stream}");
            arn.parse().expect("an ARN")
        };
        let may = |action: &str, resource: Resource| {
            decide(&caller, action, &resource, &Policies::default()).is_ok()
        };
        for (action, stream, expected) in [
            ("kinesis:DescribeStreamSummary", "clicks", true),
            ("kinesis:GetRecords", "orders", true),
            ("kinesis:GetRecords", "clicks", false),
            ("kinesis:SplitShard", "orders", false),
            ("kinesis:AssociateStreamsWithQueue", "orders", true),
            ("kinesis:DeleteQueue", "orders", false),
        ] {
            let is_allowed = may(action, Resource::Stream(arn(stream)));
            assert_eq!(is_allowed, expected, "{action} on {stream}");
        }
        for (name, stream, expected) in [("orders", "clicks", true), ("copy", "orders", false)] {
            let pipe = Resource::Pipe(StreamPart {
                account,
                name: name.to_owned(),
                owner: Owner::Stream(arn(stream)),
            });
            assert_eq!(may("anabranch:UpdatePipe", pipe), expected, "{name}");
        }
    }
}
