//! Identifies the user behind a Kubernetes bearer token, and what that user may do with the objects of the namespace.
//!
//! Asks the API server with the token itself, so it needs no permission of its own.
//!
//! **Invariant:** each permission comes from a `SelfSubjectAccessReview`, which all authorizers of the cluster answer. The first
//! question is about all objects of a kind. After a no, the user's rules suggest the single objects to ask about. A webhook
//! authorizer lists no rules, so the objects that exist are then tried too.

mod grants;
mod names;

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_access::{Caller, Permissions, Rule};
use futures_util::future::{BoxFuture, try_join_all};
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, ResourceRule, SelfSubjectAccessReview, SelfSubjectRulesReview,
    SubjectRulesReviewStatus,
};
use kube::api::PostParams;
use kube::config::AuthInfo;
use kube::{Api, Client, Config};
use tokio::sync::Semaphore;

use self::grants::{GRANTS, Grant};
use self::names::Names;
use crate::catalog::KubernetesCatalog;
use crate::connect::client_for;

const GROUP: &str = "anabranch.dev";

/// How many objects of a kind are tried although no rule names them. Each costs up to eight requests in every review.
const UNLISTED_OBJECTS_MAX: usize = 50;
/// For one token.
const REQUESTS_IN_FLIGHT_MAX: usize = 16;

/// Reviews tokens for the objects of one catalog.
pub struct TokenReviews {
    pub catalog: Arc<KubernetesCatalog>,
}

impl TokenReviews {
    /// Returns the user of `token`. The error says why it is denied.
    pub fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, String>> {
        Box::pin(self.ask(token))
    }

    async fn ask(&self, token: &str) -> Result<Caller, String> {
        let refused = |error: kube::Error| match error {
            kube::Error::Api(status) if status.code == 401 => {
                "The token is not valid for this cluster.".to_owned()
            }
            error => format!("The Kubernetes API does not answer: {error}"),
        };
        let shared = &self.catalog.shared;
        let user = User {
            client: client_with(token).await?,
            namespace: shared.config.namespace.clone(),
            in_flight: Semaphore::new(REQUESTS_IN_FLIGHT_MAX),
        };
        let name = user.name().await.map_err(refused)?;
        let listed = user.listed_rules().await.map_err(refused)?;
        let account = Arc::clone(&shared.newest.load().account);
        let names = Names::new(&shared.view(), &account);
        let questions: Vec<_> = GRANTS
            .iter()
            .map(|grant| user.rules(grant, &listed, &names))
            .collect();
        let rules = try_join_all(questions).await.map_err(refused)?.concat();
        Caller::user(
            account.id,
            &user_name(&name),
            Permissions::from_rules(rules),
        )
        .map_err(|error| error.to_string())
    }
}

/// The API server, as the holder of a token sees it.
struct User {
    client: Client,
    namespace: String,
    in_flight: Semaphore,
}

impl User {
    async fn name(&self) -> kube::Result<String> {
        let reviews: Api<SelfSubjectReview> = Api::all(self.client.clone());
        let request = SelfSubjectReview::default();
        let review = reviews.create(&PostParams::default(), &request).await?;
        let name = review.status.and_then(|status| status.user_info?.username);
        Ok(name.unwrap_or_default())
    }

    async fn listed_rules(&self) -> kube::Result<SubjectRulesReviewStatus> {
        let reviews: Api<SelfSubjectRulesReview> = Api::all(self.client.clone());
        let mut request = SelfSubjectRulesReview::default();
        request.spec.namespace = Some(self.namespace.clone());
        let review = reviews.create(&PostParams::default(), &request).await?;
        Ok(review.status.unwrap_or_default())
    }

    /// The part of `grant` that the user has.
    async fn rules(
        &self,
        grant: &Grant,
        listed: &SubjectRulesReviewStatus,
        names: &Names,
    ) -> kube::Result<Vec<Rule>> {
        if self.has(grant, None).await? {
            return Ok(grant.for_all_objects());
        }
        let objects = candidates(grant, listed, names);
        let questions: Vec<_> = objects
            .iter()
            .map(|object| self.has(grant, Some(object.as_str())))
            .collect();
        let answers = try_join_all(questions).await?;
        let allowed = objects
            .into_iter()
            .zip(answers)
            .filter_map(|(object, is_allowed)| is_allowed.then_some(object));
        Ok(grant.for_objects(allowed.collect(), names))
    }

    /// Without an object, the question is about all objects of the kind.
    async fn has(&self, grant: &Grant, object: Option<&str>) -> kube::Result<bool> {
        let _permit = self.in_flight.acquire().await;
        let reviews: Api<SelfSubjectAccessReview> = Api::all(self.client.clone());
        for &verb in grant.verbs {
            let mut request = SelfSubjectAccessReview::default();
            request.spec.resource_attributes = Some(ResourceAttributes {
                namespace: Some(self.namespace.clone()),
                group: Some(GROUP.to_owned()),
                resource: Some(grant.kind.resource().to_owned()),
                subresource: grant.kind.subresource().map(str::to_owned),
                name: object.map(str::to_owned),
                verb: Some(verb.to_owned()),
                ..ResourceAttributes::default()
            });
            let review = reviews.create(&PostParams::default(), &request).await?;
            if review.status.is_some_and(|status| status.allowed) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The objects for which the user may have `grant`. A wrong guess costs only a request.
fn candidates(grant: &Grant, listed: &SubjectRulesReviewStatus, names: &Names) -> BTreeSet<String> {
    let fits = |rule: &&ResourceRule| {
        let mut resources = rule.resources.iter().flatten();
        let mut verbs = rule.verbs.iter();
        resources.any(|resource| {
            resource.starts_with('*') || resource.starts_with(grant.kind.resource())
        }) && verbs.any(|verb| verb == "*" || grant.verbs.contains(&verb.as_str()))
    };
    let mut objects = BTreeSet::new();
    for rule in listed.resource_rules.iter().filter(fits) {
        objects.extend(rule.resource_names.iter().flatten().cloned());
    }
    if listed.incomplete {
        objects.extend(
            names
                .objects(grant.kind)
                .take(UNLISTED_OBJECTS_MAX)
                .cloned(),
        );
    }
    objects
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
