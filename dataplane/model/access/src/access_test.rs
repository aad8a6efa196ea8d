//! Tests tables of permissions, the texts of denials, and properties of all policies.

use anabranch_domain::AccountId;
use proptest::prelude::*;

use super::*;

const STREAM: &str = "arn:aws:kinesis:us-east-1:111122223333:stream/orders";
const CONSUMER: &str =
    "arn:aws:kinesis:us-east-1:111122223333:stream/orders/consumer/billing:1700000000";

fn account(text: &str) -> AccountId {
    text.parse().expect("twelve digits")
}

/// `owner` belongs to the account of the stream.
fn owner(permissions: Permissions) -> Caller {
    Caller::user(account("111122223333"), "alice", permissions).expect("a user name")
}

const NO_TABLES: &[&str] = &[];

fn stranger(permissions: Permissions) -> Caller {
    Caller::user(account("444455556666"), "mallory", permissions).expect("a user name")
}

fn rules(rules: &[(&[&str], &[&str])]) -> Permissions {
    let rules = rules
        .iter()
        .map(|(actions, streams)| Rule::parse(actions, streams, NO_TABLES).expect("a rule"));
    Permissions::from_rules(rules.collect())
}

fn nothing() -> Permissions {
    Permissions::from_rules(Vec::new())
}

fn policy(statements: &str) -> ResourcePolicy {
    ResourcePolicy::parse(&format!(
        r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#
    ))
    .expect("a policy")
}

fn statement(effect: &str, principal: &str, action: &str) -> String {
    format!(
        r#"{{"Sid": "s", "Effect": "{effect}", "Principal": {principal}, "Action": "{action}", "Resource": "{STREAM}"}}"#
    )
}

const ALL_STREAMS: &str = "*";

/// The resource with this ARN. `*` is all streams of the stream's account.
fn resource(arn: &str) -> Resource {
    if let Ok(stream) = arn.parse() {
        return Resource::Stream(stream);
    }
    match arn.parse() {
        Ok(consumer) => Resource::Consumer(consumer),
        Err(_) => Resource::AllStreams(account("111122223333")),
    }
}

fn table(name: &str) -> Resource {
    Resource::Table {
        region: "us-east-1".parse().expect("a region"),
        account: account("111122223333"),
        name: name.to_owned(),
    }
}

fn part(name: &str, owner: Owner) -> StreamPart {
    StreamPart {
        account: account("111122223333"),
        name: name.to_owned(),
        owner,
    }
}

fn of_stream(arn: &str) -> Owner {
    Owner::Stream(arn.parse().expect("an ARN"))
}

fn decide_on(
    caller: &Caller,
    action: &str,
    arn: &str,
    policy: Option<&ResourcePolicy>,
) -> Result<(), Denial> {
    let policies = Policies {
        own: policy.cloned(),
        related: Vec::new(),
    };
    decide(caller, action, &resource(arn), &policies)
}

fn reason(caller: &Caller, action: &str, policy: Option<&ResourcePolicy>) -> Option<DenialReason> {
    decide_on(caller, &format!("kinesis:{action}"), STREAM, policy)
        .err()
        .map(|denial| denial.reason)
}

#[test]
fn a_key_without_rules_is_denied_everything_and_an_unlimited_key_nothing() {
    assert!(
        decide_on(
            &owner(Permissions::everything()),
            "kinesis:PutRecord",
            STREAM,
            None
        )
        .is_ok()
    );
    assert!(
        decide_on(
            &owner(Permissions::everything()),
            "kinesis:ListStreams",
            ALL_STREAMS,
            None
        )
        .is_ok()
    );
    assert_eq!(
        reason(&owner(nothing()), "PutRecord", None),
        Some(DenialReason::NoIdentityPolicy)
    );
    assert!(
        decide_on(
            &Caller::root(account("111122223333")),
            "kinesis:DeleteStream",
            STREAM,
            None
        )
        .is_ok()
    );
}

#[test]
fn a_policy_may_name_a_user_in_the_partition_of_its_region() {
    let principal = r#"{"AWS": "arn:aws-cn:iam::111122223333:user/alice"}"#;
    let policy = policy(&statement("Allow", principal, "kinesis:PutRecord"));
    assert_eq!(reason(&owner(nothing()), "PutRecord", Some(&policy)), None);
}

#[test]
fn only_unlimited_callers_in_their_own_account_need_no_decision() {
    let ours = account("111122223333");
    assert!(owner(Permissions::everything()).is_unlimited_in(ours));
    assert!(Caller::root(ours).is_unlimited_in(ours));
    assert!(!owner(rules(&[(&["*"], &["*"])])).is_unlimited_in(ours));
    assert!(!stranger(Permissions::everything()).is_unlimited_in(ours));
}

#[test]
fn a_rule_allows_its_actions_on_its_streams() {
    let table = [
        ("kinesis:PutRecord", "orders", "PutRecord", STREAM, true),
        ("kinesis:PutRecord", "orders", "PutRecords", STREAM, false),
        ("kinesis:PutRecord*", "orders", "PutRecords", STREAM, true),
        ("KINESIS:putrecord", "orders", "PutRecord", STREAM, true),
        ("kinesis:*", "*", "DeleteStream", STREAM, true),
        ("*", "*", "ListStreams", ALL_STREAMS, true),
        ("*", "orders", "ListStreams", ALL_STREAMS, false),
        ("*", "order", "PutRecord", STREAM, false),
        ("*", "ord?rs", "PutRecord", STREAM, true),
        ("*", "Orders", "PutRecord", STREAM, false),
        ("*", "orders", "SubscribeToShard", CONSUMER, true),
        ("*", STREAM, "SubscribeToShard", CONSUMER, true),
        ("*", CONSUMER, "SubscribeToShard", CONSUMER, true),
        ("*", CONSUMER, "GetRecords", STREAM, false),
        (
            "*",
            "arn:aws:kinesis:*:*:stream/orders/*",
            "SubscribeToShard",
            CONSUMER,
            true,
        ),
        // The caller chooses the name of a consumer.
        (
            "*",
            "arn:aws:kinesis:*:*:stream/*billing*",
            "SubscribeToShard",
            CONSUMER,
            false,
        ),
        (
            "*",
            "arn:aws:kinesis:*:*:stream/ord*",
            "PutRecord",
            STREAM,
            true,
        ),
        // A wildcard in the region matches the region only.
        (
            "*",
            "arn:aws:kinesis:*:stream/orders:x",
            "PutRecord",
            STREAM,
            false,
        ),
        (
            "*",
            "arn:aws:kinesis:us-east-1:444455556666:stream/orders",
            "PutRecord",
            STREAM,
            false,
        ),
    ];
    for (action_pattern, stream_pattern, action, arn, expected) in table {
        let action = &format!("kinesis:{action}");
        let permissions = Rule::parse(&[action_pattern], &[stream_pattern], NO_TABLES)
            .map(|rule| Permissions::from_rules(vec![rule]));
        let allowed =
            permissions.is_ok_and(|permissions| permissions.allow(action, &resource(arn)));
        assert_eq!(
            allowed, expected,
            "{action_pattern} on {stream_pattern}: {action} on {arn}"
        );
    }
}

#[test]
fn invalid_rules_are_refused_with_a_correction() {
    let error = |actions: &[&str], streams: &[&str]| {
        Rule::parse(actions, streams, NO_TABLES)
            .expect_err("the rule is invalid")
            .to_string()
    };
    assert_eq!(
        error(&[], &["*"]),
        "a rule without actions allows nothing: write '*' to allow all of them"
    );
    assert_eq!(
        error(&["*"], &[]),
        "a rule without streams or tables allows nothing: write '*' to allow all of them"
    );
    assert_eq!(
        error(&["PutRecord"], &["*"]),
        "action 'PutRecord' must be '*' or begin with 'kinesis:', such as 'kinesis:PutRecord' or 'kinesis:Get*'"
    );
    assert_eq!(
        error(&["*"], &["my stream"]),
        "'my stream' is neither a name (with '*' and '?' as wildcards) nor an ARN"
    );
    assert_eq!(
        error(&["*"], &["arn:aws:s3:::bucket"]),
        "resource 'arn:aws:s3:::bucket' must be '*' or an ARN such as \
         'arn:aws:kinesis:us-east-1:123456789012:stream/orders'"
    );
}

#[test]
fn permissions_and_policy_decide_together() {
    use DenialReason::{ExplicitDeny, NoIdentityPolicy, NoResourcePolicy};
    let everything = Permissions::everything;
    let alice = r#"{"AWS": "arn:aws:iam::111122223333:user/alice"}"#;
    let mallory = r#"{"AWS": "arn:aws:iam::444455556666:user/mallory"}"#;
    let own_account = r#"{"AWS": "111122223333"}"#;
    let other_account = r#"{"AWS": ["arn:aws:iam::444455556666:root"]}"#;
    let table = [
        // In its own account the caller needs one allow …
        (owner(everything()), None, None),
        (owner(nothing()), Some(("Allow", alice)), None),
        (owner(nothing()), Some(("Allow", r#""*""#)), None),
        (owner(nothing()), Some(("Allow", r#"{"AWS": "*"}"#)), None),
        // … and if the policy allows only the account, the caller's permissions decide.
        (
            owner(nothing()),
            Some(("Allow", own_account)),
            Some(NoIdentityPolicy),
        ),
        (
            owner(nothing()),
            Some(("Allow", mallory)),
            Some(NoIdentityPolicy),
        ),
        (owner(everything()), Some(("Allow", mallory)), None),
        // From another account it needs both.
        (stranger(everything()), None, Some(NoResourcePolicy)),
        (
            stranger(everything()),
            Some(("Allow", alice)),
            Some(NoResourcePolicy),
        ),
        (stranger(everything()), Some(("Allow", mallory)), None),
        (stranger(everything()), Some(("Allow", other_account)), None),
        (stranger(everything()), Some(("Allow", r#""*""#)), None),
        (
            stranger(nothing()),
            Some(("Allow", mallory)),
            Some(NoIdentityPolicy),
        ),
        // A deny wins over every allow.
        (
            owner(everything()),
            Some(("Deny", alice)),
            Some(ExplicitDeny),
        ),
        (
            owner(everything()),
            Some(("Deny", own_account)),
            Some(ExplicitDeny),
        ),
        (
            owner(everything()),
            Some(("Deny", r#""*""#)),
            Some(ExplicitDeny),
        ),
        (owner(everything()), Some(("Deny", other_account)), None),
        (
            Caller::root(account("111122223333")),
            Some(("Deny", own_account)),
            Some(ExplicitDeny),
        ),
        // A service cannot call the server.
        (
            stranger(everything()),
            Some(("Allow", r#"{"Service": "logs.amazonaws.com"}"#)),
            Some(NoResourcePolicy),
        ),
    ];
    for (caller, statement_parts, expected) in table {
        let policy = statement_parts
            .map(|(effect, principal)| policy(&statement(effect, principal, "kinesis:Put*")));
        assert_eq!(
            reason(&caller, "PutRecord", policy.as_ref()),
            expected,
            "{caller:?} {statement_parts:?}"
        );
    }
}

#[test]
fn a_deny_wins_in_any_position() {
    let allow = statement("Allow", r#""*""#, "*");
    let deny = statement("Deny", r#""*""#, "kinesis:PutRecord");
    for order in [format!("{allow}, {deny}"), format!("{deny}, {allow}")] {
        let policy = policy(&order);
        let caller = owner(Permissions::everything());
        assert_eq!(
            reason(&caller, "PutRecord", Some(&policy)),
            Some(DenialReason::ExplicitDeny)
        );
        assert_eq!(reason(&caller, "GetRecords", Some(&policy)), None);
    }
}

#[test]
fn a_statement_without_resources_applies_to_the_resource_of_the_policy() {
    let policy =
        policy(r#"{"Effect": "Allow", "Principal": "*", "Action": ["kinesis:GetRecords"]}"#);
    assert_eq!(
        reason(
            &stranger(Permissions::everything()),
            "GetRecords",
            Some(&policy)
        ),
        None
    );
}

#[test]
fn conditions_about_the_caller_are_enforced() {
    let table = [
        (
            r#"{"StringEquals": {"aws:PrincipalAccount": "111122223333"}}"#,
            true,
        ),
        (
            r#"{"StringEquals": {"AWS:principalaccount": ["1", "2"]}}"#,
            false,
        ),
        (
            r#"{"StringNotEquals": {"aws:PrincipalAccount": ["1", "2"]}}"#,
            true,
        ),
        (
            r#"{"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:user/a*"}}"#,
            true,
        ),
        (
            r#"{"ArnNotLike": {"aws:PrincipalArn": "arn:aws:iam::*:user/a*"}}"#,
            false,
        ),
        (
            r#"{"StringLike": {"aws:PrincipalArn": "*alice"}, "StringEquals": {"aws:PrincipalAccount": "1"}}"#,
            false,
        ),
    ];
    for (condition, expected) in table {
        let policy = policy(&format!(
            r#"{{"Effect": "Allow", "Principal": "*", "Action": "kinesis:*", "Resource": "*", "Condition": {condition}}}"#
        ));
        let allowed = reason(&owner(nothing()), "GetRecords", Some(&policy)).is_none();
        assert_eq!(allowed, expected, "{condition}");
    }
}

#[test]
fn unsupported_policies_are_refused_with_the_reason() {
    let base = r#""Effect": "Allow", "Principal": "*", "Action": "kinesis:*", "Resource": "*""#;
    let table = [
        (
            format!(r#"{base}, "Condition": {{"IpAddress": {{"aws:SourceIp": "10.0.0.0/8"}}}}"#),
            "statement 1: condition operator 'IpAddress' is not supported; supported are StringEquals, \
             StringNotEquals, StringLike, StringNotLike, ArnEquals, ArnNotEquals, ArnLike, ArnNotLike",
        ),
        (
            format!(r#"{base}, "Condition": {{"StringEquals": {{"aws:SourceVpc": "v"}}}}"#),
            "statement 1: condition key 'aws:SourceVpc' is not supported; supported are aws:PrincipalArn, \
             aws:PrincipalAccount",
        ),
        (
            r#""Sid": "a", "Effect": "Allow", "NotPrincipal": "*", "Action": "*""#.to_owned(),
            "statement 1 ('a') uses NotPrincipal, which is not supported: write an explicit Deny instead",
        ),
        (r#""Effect": "Allow", "Action": "*""#.to_owned(), "statement 1 has no Principal"),
        (r#""Effect": "Allow", "Principal": {}, "Action": "*""#.to_owned(), "statement 1 has no Principal"),
        (r#""Effect": "Allow", "Principal": "*""#.to_owned(), "statement 1 has no Action"),
        (
            r#""Effect": "Allow", "Principal": {"Aws": "*"}, "Action": "*""#.to_owned(),
            "statement 1 has principals of kind 'Aws'; there are AWS, Service, Federated and CanonicalUser",
        ),
        (
            r#""Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::111122223333:user/*"}, "Action": "*""#.to_owned(),
            "statement 1: principal 'arn:aws:iam::111122223333:user/*' has a wildcard inside; only '*' alone is allowed",
        ),
        (
            r#""Effect": "Allow", "Principal": "*", "Action": "s3:*""#.to_owned(),
            "statement 1: action 's3:*' must be '*' or begin with 'kinesis:', such as 'kinesis:PutRecord' or \
             'kinesis:Get*'",
        ),
        (
            r#""Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "arn:aws:kinesis:r:1:stream/${x}""#.to_owned(),
            "statement 1: resource 'arn:aws:kinesis:r:1:stream/${x}' has a policy variable ('${…}'), which is not \
             supported",
        ),
    ];
    for (body, expected) in table {
        let text = format!(r#"{{"Version": "2012-10-17", "Statement": {{{body}}}}}"#);
        assert_eq!(
            ResourcePolicy::parse(&text).expect_err(&text).to_string(),
            expected
        );
    }
}

#[test]
fn invalid_policies_are_refused_with_the_position() {
    let error = |text: &str| ResourcePolicy::parse(text).expect_err(text).to_string();
    assert_eq!(
        error("{}"),
        "This policy contains invalid Json: missing field `Statement` at line 1 column 2"
    );
    for text in ["", "x", "{", r#"{"Statement": []"#] {
        assert_eq!(error(text), "This policy contains invalid Json");
    }
    assert_eq!(
        error(r#"{"Version": "2013", "Statement": []}"#),
        "policy version '2013' does not exist: write \"Version\": \"2012-10-17\""
    );
    assert!(
        error(r#"{"Statement": [{"Effect": "Maybe"}]}"#)
            .contains("unknown variant `Maybe`, expected `Allow` or `Deny`")
    );
    assert!(
        error(r#"{"Statement": 7}"#).contains("expected one value or a list of them at line 1")
    );
    assert!(error(r#"{"Statement": [], "Foo": 1}"#).contains("unknown field `Foo`"));
    assert_eq!(
        error(&" ".repeat(20_481)),
        "the policy has 20481 bytes; the limit is 20480"
    );
}

#[test]
fn denials_have_the_texts_of_aws() {
    let message = |caller: &Caller, policy: Option<&ResourcePolicy>| {
        decide_on(caller, "kinesis:PutRecord", STREAM, policy)
            .expect_err("refused")
            .to_string()
    };
    assert_eq!(
        message(&owner(nothing()), None),
        "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: kinesis:PutRecord on resource: \
         arn:aws:kinesis:us-east-1:111122223333:stream/orders because no identity-based policy allows the \
         kinesis:PutRecord action"
    );
    assert_eq!(
        message(&stranger(Permissions::everything()), None),
        "User: arn:aws:iam::444455556666:user/mallory is not authorized to perform: kinesis:PutRecord on resource: \
         arn:aws:kinesis:us-east-1:111122223333:stream/orders because no resource-based policy allows the \
         kinesis:PutRecord action"
    );
    assert_eq!(
        message(
            &owner(nothing()),
            Some(&policy(&statement("Deny", r#""*""#, "*")))
        ),
        "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: kinesis:PutRecord on resource: \
         arn:aws:kinesis:us-east-1:111122223333:stream/orders with an explicit deny in a resource-based policy"
    );
}

#[test]
fn user_names_follow_the_rules_of_iam() {
    assert!(Caller::user(account("111122223333"), "a+=,.@_-Z9", nothing()).is_ok());
    for name in ["", "a b", "a/b", "é", &"a".repeat(65)] {
        assert!(
            Caller::user(account("111122223333"), name, nothing()).is_err(),
            "{name}"
        );
    }
}

/// Matches wildcards by their definition, in exponential time.
fn matches_by_definition(pattern: &[char], text: &[char]) -> bool {
    match (pattern, text) {
        ([], []) => true,
        (['*', rest @ ..], _) => {
            (0..=text.len()).any(|skipped| matches_by_definition(rest, &text[skipped..]))
        }
        ([wanted, rest @ ..], [found, others @ ..]) => {
            (*wanted == '?' || wanted == found) && matches_by_definition(rest, others)
        }
        _ => false,
    }
}

fn any_statement() -> impl Strategy<Value = String> {
    let principal = prop::sample::select(vec![
        r#""*""#,
        r#"{"AWS": "111122223333"}"#,
        r#"{"AWS": "arn:aws:iam::111122223333:user/alice"}"#,
        r#"{"AWS": ["444455556666", "arn:aws:iam::444455556666:user/mallory"]}"#,
    ]);
    let effect = prop::sample::select(vec!["Allow", "Deny"]);
    let action = prop::sample::select(vec![
        "*",
        "kinesis:Put*",
        "kinesis:PutRecord",
        "kinesis:Get*",
    ]);
    (effect, principal, action)
        .prop_map(|(effect, principal, action)| statement(effect, principal, action))
}

proptest! {
    #[test]
    fn wildcards_match_as_they_are_defined(pattern in "[ab*?]{0,8}", text in "[ab]{0,8}") {
        let by_definition =
            matches_by_definition(&pattern.chars().collect::<Vec<_>>(), &text.chars().collect::<Vec<_>>());
        prop_assert_eq!(glob::matches(&pattern, &text), by_definition);
    }

    #[test]
    fn no_statement_can_override_a_deny(statements in prop::collection::vec(any_statement(), 0..5), at in 0_usize..6) {
        let mut statements = statements;
        statements.insert(at.min(statements.len()), statement("Deny", r#""*""#, "*"));
        let policy = policy(&statements.join(","));
        for caller in [owner(Permissions::everything()), stranger(Permissions::everything())] {
            prop_assert_eq!(reason(&caller, "PutRecord", Some(&policy)), Some(DenialReason::ExplicitDeny));
        }
    }

    #[test]
    fn an_additional_allow_never_removes_a_permission(statements in prop::collection::vec(any_statement(), 0..5)) {
        let before = policy(&statements.join(","));
        let further = [&statements[..], &[statement("Allow", r#""*""#, "*")]].concat();
        let after = policy(&further.join(","));
        for caller in [owner(nothing()), owner(Permissions::everything()), stranger(Permissions::everything())] {
            if reason(&caller, "PutRecord", Some(&before)).is_none() {
                prop_assert_eq!(reason(&caller, "PutRecord", Some(&after)), None);
            }
        }
    }

    #[test]
    fn another_account_needs_permissions_and_policy(statements in prop::collection::vec(any_statement(), 0..5)) {
        let policy = policy(&statements.join(","));
        prop_assert!(reason(&stranger(nothing()), "PutRecord", Some(&policy)).is_some());
        prop_assert!(reason(&stranger(Permissions::everything()), "PutRecord", None).is_some());
    }

    #[test]
    fn parsing_arbitrary_text_never_panics(text in r#"[{}\[\]",:*A-Za-z0-9 ]{0,60}"#) {
        let _ = ResourcePolicy::parse(&text);
    }
}

#[test]
fn a_malicious_pattern_is_matched_quickly() {
    let pattern = format!("{}b", "*a".repeat(2000));
    assert!(!glob::matches(&pattern, &"a".repeat(5000)));
}

#[test]
fn rules_of_a_key_are_combined() {
    let permissions = rules(&[
        (&["kinesis:Put*"], &["orders"]),
        (&["kinesis:Get*"], &["payments"]),
    ]);
    assert!(permissions.allow("kinesis:PutRecord", &resource(STREAM)));
    assert!(!permissions.allow("kinesis:GetRecords", &resource(STREAM)));
}

#[test]
fn a_pattern_matches_only_its_own_kind() {
    let ours = account("111122223333");
    let queue = "arn:aws:kinesis:us-east-1:111122223333:queue/1";
    let of_streams = [
        resource(STREAM),
        resource(CONSUMER),
        Resource::Queue(part(queue, of_stream(STREAM))),
        Resource::Channel(part(queue, Owner::Unknown)),
        Resource::Pipe(part("orders", of_stream(STREAM))),
    ];
    let none: &[&str] = &[];
    let allows = |streams: &[&str], tables: &[&str], resource: &Resource| {
        let rule = Rule::parse(&["*"], streams, tables).expect("a rule");
        Permissions::from_rules(vec![rule]).allow("any:Action", resource)
    };
    for pattern in ["*", "orders", "arn:*:*:*:*:*"] {
        for resource in &of_streams {
            assert!(allows(&[pattern], none, resource), "{pattern} {resource}");
            assert!(!allows(none, &[pattern], resource), "{pattern} {resource}");
        }
        assert!(allows(none, &[pattern], &table("orders")), "{pattern}");
        assert!(!allows(&[pattern], none, &table("orders")), "{pattern}");
        let is_all = pattern == "*";
        assert_eq!(
            allows(&[pattern], none, &Resource::AllStreams(ours)),
            is_all
        );
        assert_eq!(allows(none, &[pattern], &Resource::AllTables(ours)), is_all);
        assert_eq!(allows(&[pattern], none, &Resource::Metrics(ours)), is_all);
        assert_eq!(allows(none, &[pattern], &Resource::Metrics(ours)), is_all);
        assert!(!allows(none, &[pattern], &Resource::AllStreams(ours)));
        assert!(!allows(&[pattern], none, &Resource::AllTables(ours)));
    }
    assert!(!allows(none, &["orders-*"], &table("other")));
}

#[test]
fn the_account_as_a_whole_is_closed_to_other_accounts() {
    let ours = account("111122223333");
    let caller = stranger(Permissions::everything());
    for resource in [Resource::AllStreams, Resource::AllTables, Resource::Metrics] {
        let decided = decide(&caller, "any:Action", &resource(ours), &Policies::default());
        let denial = decided.expect_err("denied");
        assert_eq!(denial.reason, DenialReason::NoResourcePolicy);
    }
}

#[test]
fn a_rule_for_a_stream_covers_its_queues_in_the_own_account() {
    let reason = |caller: &Caller, owner: Owner| {
        let queue = Resource::Queue(part(
            "arn:aws:kinesis:us-east-1:111122223333:queue/1",
            owner,
        ));
        let decided = decide(caller, "kinesis:DeleteQueue", &queue, &Policies::default());
        decided.err().map(|denial| denial.reason)
    };
    let of_orders = || rules(&[(&["kinesis:Delete*"], &["orders"])]);
    let denied = Some(DenialReason::NoIdentityPolicy);
    assert_eq!(reason(&owner(of_orders()), of_stream(STREAM)), None);
    let other = of_stream(&STREAM.replace("orders", "other"));
    assert_eq!(reason(&owner(of_orders()), other), denied);
    assert_eq!(
        reason(&stranger(of_orders()), of_stream(STREAM)),
        Some(DenialReason::NoResourcePolicy)
    );
    assert_eq!(reason(&owner(of_orders()), Owner::Unknown), None);
    assert_eq!(reason(&owner(of_orders()), Owner::None), denied);
    let reader = owner(rules(&[(&["kinesis:Get*"], &["*"])]));
    assert_eq!(reason(&reader, Owner::Unknown), denied);
}

#[test]
fn a_related_policy_denies_but_does_not_allow() {
    let reason = |caller: &Caller, effect: &str| {
        let related = RelatedPolicy {
            resource: resource(STREAM),
            policy: policy(&statement(effect, r#""*""#, "*")),
        };
        let policies = Policies {
            own: None,
            related: vec![related],
        };
        let pipe = Resource::Pipe(part("copy", of_stream(STREAM)));
        let decided = decide(caller, "anabranch:UpdatePipe", &pipe, &policies);
        decided.err().map(|denial| denial.reason)
    };
    let unlimited = owner(Permissions::everything());
    assert_eq!(reason(&unlimited, "Allow"), None);
    assert_eq!(reason(&unlimited, "Deny"), Some(DenialReason::ExplicitDeny));
    for effect in ["Allow", "Deny"] {
        assert_eq!(
            reason(&owner(nothing()), effect),
            Some(DenialReason::NoIdentityPolicy)
        );
    }
}

#[test]
fn the_policy_of_a_queue_allows_only_work_on_records_to_named_principals() {
    let account = r#"{"AWS": "444455556666"}"#;
    for (effect, principal, action, is_valid) in [
        ("Allow", account, "kinesis:ReceiveQueueRecords", true),
        ("Allow", account, "kinesis:DeleteQueue", false),
        ("Allow", account, "kinesis:*", false),
        ("Allow", r#""*""#, "kinesis:DescribeQueue", false),
        (
            "Allow",
            r#"{"Service": "s"}"#,
            "kinesis:DescribeQueue",
            false,
        ),
        ("Deny", r#""*""#, "kinesis:DeleteQueue", true),
    ] {
        let checked = policy(&statement(effect, principal, action)).check_for_queue();
        assert_eq!(checked.is_ok(), is_valid, "{effect} {principal} {action}");
    }
}
