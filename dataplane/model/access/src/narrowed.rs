//! Finds the rules that allowed more in the releases up to 0.3, so that a server can warn of them. In those releases, a
//! pattern matched resources of every kind, and an action without a resource counted as one of the caller's own account.

use std::fmt;

use anabranch_domain::AccountId;

use crate::pattern::NamePattern;
use crate::{Caller, Rule};

/// The actions on a consumer that a rule for other streams could allow in those releases.
const CONSUMER_ACTIONS: [&str; 9] = [
    "kinesis:DeleteResourcePolicy",
    "kinesis:DeregisterStreamConsumer",
    "kinesis:DescribeStreamConsumer",
    "kinesis:GetResourcePolicy",
    "kinesis:ListTagsForResource",
    "kinesis:PutResourcePolicy",
    "kinesis:SubscribeToShard",
    "kinesis:TagResource",
    "kinesis:UntagResource",
];

/// The actions on the account as a whole.
const ACCOUNT_ACTIONS: [&str; 10] = [
    "anabranch:ListPipeState",
    "anabranch:WritePipeState",
    "cloudwatch:PutMetricData",
    "dynamodb:ListTables",
    "kinesis:DescribeAccountSettings",
    "kinesis:DescribeLimits",
    "kinesis:ListChannels",
    "kinesis:ListQueues",
    "kinesis:ListStreams",
    "kinesis:UpdateAccountSettings",
];

/// A rule that allows less than it did. `Display` says what has ended, and what to write instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NarrowedRule {
    /// The position in `allow`, from 1. `None` for a key without `allow`.
    pub number: Option<usize>,
    loss: Loss,
}

/// What a rule no longer allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    StreamsThroughTables,
    TablesThroughStreams,
    ConsumersOfOtherStreams,
    AccountOfTheServer,
}

impl fmt::Display for NarrowedRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.loss {
            Loss::StreamsThroughTables => {
                "`tables` no longer matches streams: name the streams in `streams`, and put the actions of dynamodb into a \
                 rule of their own"
            }
            Loss::TablesThroughStreams => {
                "`streams` no longer matches tables: put the actions of dynamodb into a rule of their own with `tables`, or \
                 leave them out"
            }
            Loss::ConsumersOfOtherStreams => {
                "the ARN of a stream no longer matches consumers of other streams: write the name of the stream in its \
                 place, and add the ARNs of such consumers"
            }
            Loss::AccountOfTheServer => {
                "a key of another account no longer lists streams, sends metrics or reaches anything else of the whole \
                 account: name the shared streams in `allow`, or use a key of the server's account"
            }
        })
    }
}

/// The rules of `caller` that allow less than they did on a server of `account`.
pub fn narrowed_rules(caller: &Caller, account: AccountId) -> Vec<NarrowedRule> {
    let is_of_other_account = caller.account() != account;
    let Some(rules) = caller.permissions().rules() else {
        let whole_key = NarrowedRule {
            number: None,
            loss: Loss::AccountOfTheServer,
        };
        return Vec::from_iter(is_of_other_account.then_some(whole_key));
    };
    let mut narrowed = Vec::new();
    for (number, rule) in (1..).zip(rules) {
        let mut losses = losses_by_kind(rule);
        if is_of_other_account && had_account(rule) {
            losses.push(Loss::AccountOfTheServer);
        }
        narrowed.extend(losses.into_iter().map(|loss| NarrowedRule {
            number: Some(number),
            loss,
        }));
    }
    narrowed
}

/// What the rule no longer allows because a pattern now matches only resources of its own kind.
fn losses_by_kind(rule: &Rule) -> Vec<Loss> {
    let has_service = |service| {
        rule.actions
            .iter()
            .any(|pattern| pattern.has_service(service))
    };
    let fits = |patterns: &[NamePattern], service| {
        patterns.iter().any(|pattern| pattern.fits_service(service))
    };
    let mut losses = Vec::new();
    if (has_service("kinesis") || has_service("anabranch"))
        && fits(&rule.tables, "kinesis")
        && !rule.has_all_streams()
    {
        losses.push(Loss::StreamsThroughTables);
    }
    if has_service("dynamodb") && fits(&rule.streams, "dynamodb") && !rule.has_all_tables() {
        losses.push(Loss::TablesThroughStreams);
    }
    if CONSUMER_ACTIONS
        .iter()
        .any(|action| rule.has_action(action))
        && rule.streams.iter().any(NamePattern::fits_other_consumers)
        && !rule.has_all_streams()
    {
        losses.push(Loss::ConsumersOfOtherStreams);
    }
    losses
}

/// Whether the rule allowed an action on the account as a whole.
fn had_account(rule: &Rule) -> bool {
    (rule.has_all_streams() || rule.has_all_tables())
        && ACCOUNT_ACTIONS.iter().any(|action| rule.has_action(action))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Permissions;

    const OURS: &str = "111122223333";
    const THEIRS: &str = "444455556666";

    fn losses(account: &str, permissions: Permissions) -> Vec<Loss> {
        let caller = Caller::user(account.parse().expect("an account"), "a", permissions);
        let ours = OURS.parse().expect("an account");
        let narrowed = narrowed_rules(&caller.expect("a name"), ours);
        narrowed.into_iter().map(|it| it.loss).collect()
    }

    #[test]
    fn only_rules_that_allow_less_are_found() {
        use Loss::{
            AccountOfTheServer, ConsumersOfOtherStreams, StreamsThroughTables, TablesThroughStreams,
        };
        let stream = "arn:aws:kinesis:*:*:stream/shop-*";
        let table = "arn:aws:dynamodb:*:*:table/app";
        let inside = "arn:aws:kinesis:*:*:stream/*shop*";
        for (account, actions, streams, tables, expected) in [
            (OURS, "*", "shop-*", "*", Some(StreamsThroughTables)),
            (OURS, "anabranch:*", "", "*", Some(StreamsThroughTables)),
            (OURS, "kinesis:*", "", stream, Some(StreamsThroughTables)),
            (OURS, "*", "*", "", Some(TablesThroughStreams)),
            (OURS, "dynamodb:*", table, "", Some(TablesThroughStreams)),
            (OURS, "kinesis:*", inside, "", Some(ConsumersOfOtherStreams)),
            (THEIRS, "kinesis:List*", "*", "", Some(AccountOfTheServer)),
            (OURS, "*", "*", "*", None),
            (OURS, "*", stream, table, None),
            (OURS, "*", "*shop*", "app-*", None),
            (OURS, "kinesis:*", "*", "", None),
            (OURS, "kinesis:Put*d", inside, "", None),
            (OURS, "dynamodb:* cloudwatch:*", "", "*", None),
            (THEIRS, "kinesis:*", "shared", "", None),
            (THEIRS, "kinesis:GetRecords", "*", "", None),
        ] {
            let list = |text: &'static str| text.split_whitespace().collect::<Vec<_>>();
            let rule = Rule::parse(&list(actions), &list(streams), &list(tables));
            let permissions = Permissions::from_rules(vec![rule.expect("a rule")]);
            assert_eq!(
                losses(account, permissions),
                Vec::from_iter(expected),
                "{account} {actions} {streams} {tables}"
            );
        }
        assert_eq!(losses(OURS, Permissions::everything()), []);
        assert_eq!(
            losses(THEIRS, Permissions::everything()),
            [AccountOfTheServer]
        );
    }
}
