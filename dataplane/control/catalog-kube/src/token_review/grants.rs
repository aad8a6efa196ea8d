//! Says which actions of the API each permission in Kubernetes stands for. It does no I/O.

use anabranch_access::{ResourceKind, Rule};

use super::names::{Kind, Names};

/// What any one of some verbs on a kind allows.
#[derive(Debug)]
pub(super) struct Grant {
    pub kind: Kind,
    pub verbs: &'static [&'static str],
    actions: &'static [&'static str],
}

const CHANGE: &[&str] = &["update", "patch"];

/// Tags and policies have the same actions for all kinds.
const COMMON_CHANGES: &[&str] = &[
    "kinesis:TagResource",
    "kinesis:UntagResource",
    "kinesis:PutResourcePolicy",
    "kinesis:DeleteResourcePolicy",
];

/// Actions that change something are spelled out, because a wildcard would also match those of other kinds.
///
/// Nothing creates a pipe or a channel: the gateway would write it, so the admission policy could not check its author.
pub(super) const GRANTS: &[Grant] = &[
    // The page of a stream shows all that reads it. The resource policy is a part of a manifest.
    Grant {
        kind: Kind::Stream,
        verbs: &["get", "list"],
        actions: &[
            "kinesis:Describe*",
            "kinesis:List*",
            "kinesis:GetResourcePolicy",
        ],
    },
    Grant {
        kind: Kind::Records,
        verbs: &["get"],
        actions: &["kinesis:GetRecords", "kinesis:GetShardIterator"],
    },
    Grant {
        kind: Kind::Records,
        verbs: &["create"],
        actions: &["kinesis:PutRecord", "kinesis:PutRecords"],
    },
    Grant {
        kind: Kind::Stream,
        verbs: CHANGE,
        actions: &[
            "kinesis:AddTagsToStream",
            "kinesis:DecreaseStreamRetentionPeriod",
            "kinesis:DisableEnhancedMonitoring",
            "kinesis:EnableEnhancedMonitoring",
            "kinesis:IncreaseStreamRetentionPeriod",
            "kinesis:MergeShards",
            "kinesis:RemoveTagsFromStream",
            "kinesis:SplitShard",
            "kinesis:StartStreamEncryption",
            "kinesis:StopStreamEncryption",
            "kinesis:UpdateMaxRecordSize",
            "kinesis:UpdateShardCount",
            "kinesis:UpdateStreamMode",
            "kinesis:UpdateStreamRecordDistributionStrategy",
            "kinesis:UpdateStreamWarmThroughput",
        ],
    },
    Grant {
        kind: Kind::Stream,
        verbs: &["create"],
        actions: &["kinesis:CreateStream"],
    },
    Grant {
        kind: Kind::Stream,
        verbs: &["delete"],
        actions: &["kinesis:DeleteStream"],
    },
    Grant {
        kind: Kind::Reshard,
        verbs: &["create"],
        actions: &["kinesis:SplitShard", "kinesis:MergeShards"],
    },
    Grant {
        kind: Kind::Pipe,
        verbs: CHANGE,
        actions: &["anabranch:UpdatePipe", "kinesis:UpdateChannel"],
    },
    Grant {
        kind: Kind::Queue,
        verbs: &["create"],
        actions: &["kinesis:CreateQueue", "kinesis:AssociateStreamsWithQueue"],
    },
    Grant {
        kind: Kind::Queue,
        verbs: CHANGE,
        actions: &["kinesis:UpdateQueue"],
    },
    Grant {
        kind: Kind::Queue,
        verbs: &["delete"],
        actions: &["kinesis:DeleteQueue"],
    },
    Grant {
        kind: Kind::Consumer,
        verbs: &["create"],
        actions: &["kinesis:RegisterStreamConsumer"],
    },
    Grant {
        kind: Kind::Consumer,
        verbs: CHANGE,
        actions: &[],
    },
    Grant {
        kind: Kind::Consumer,
        verbs: &["delete"],
        actions: &["kinesis:DeregisterStreamConsumer"],
    },
];

impl Grant {
    pub(super) fn for_all_objects(&self) -> Vec<Rule> {
        self.rules(&["*"])
    }

    pub(super) fn for_objects(&self, objects: Vec<String>, names: &Names) -> Vec<Rule> {
        // A rule without any pipe would allow nothing, but make the console offer its actions.
        if self.kind == Kind::Pipe && !objects.is_empty() {
            return Rule::for_pipes(self.actions, objects).into_iter().collect();
        }
        let patterns: Vec<_> = objects
            .iter()
            .filter_map(|object| names.pattern(self.kind, object))
            .collect();
        self.rules(&patterns)
    }

    /// Without actions or without patterns, there is no rule.
    fn rules(&self, patterns: &[&str]) -> Vec<Rule> {
        let no_tables: &[&str] = &[];
        let rule = |actions: &[&str]| Rule::parse(actions, patterns, no_tables).ok();
        let tagged = match self.kind {
            Kind::Stream => Some(ResourceKind::Stream),
            Kind::Consumer => Some(ResourceKind::Consumer),
            Kind::Queue => Some(ResourceKind::Queue),
            Kind::Records | Kind::Reshard | Kind::Pipe => None,
        };
        let common = tagged
            .filter(|_| self.verbs == CHANGE)
            .and_then(|kind| Some(rule(COMMON_CHANGES)?.only_for(kind)));
        rule(self.actions).into_iter().chain(common).collect()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_access::{Caller, Owner, Permissions, Policies, Resource, StreamPart, decide};

    use super::*;

    #[test]
    fn the_permission_to_change_one_kind_changes_no_other() {
        let account = "000000000000".parse().expect("an account");
        let arn = "arn:aws:kinesis:us-east-1:000000000000:stream/orders";
        let part = StreamPart {
            account,
            name: "billing".to_owned(),
            owner: Owner::Stream(arn.parse().expect("an ARN")),
        };
        let stream = Resource::Stream(arn.parse().expect("an ARN"));
        let consumer = Resource::Consumer(format!("{arn}/consumer/a:1").parse().expect("an ARN"));
        let queue = Resource::Queue(part.clone());
        let channel = Resource::Channel(part);
        let settings = Resource::AllStreams(account);
        let needs = [
            ("kinesis:UpdateShardCount", &stream, Some(Kind::Stream)),
            ("kinesis:PutResourcePolicy", &stream, Some(Kind::Stream)),
            ("kinesis:TagResource", &consumer, Some(Kind::Consumer)),
            ("kinesis:UpdateQueue", &queue, Some(Kind::Queue)),
            ("kinesis:PutResourcePolicy", &queue, Some(Kind::Queue)),
            ("kinesis:UpdateChannel", &channel, Some(Kind::Pipe)),
            ("kinesis:UpdateQueueRecordsVisibility", &queue, None),
            ("kinesis:UpdateAccountSettings", &settings, None),
        ];
        for grant in GRANTS {
            let permissions = Permissions::from_rules(grant.for_all_objects());
            let caller = Caller::user(account, "alice", permissions).expect("a valid name");
            for (action, resource, kind) in needs {
                assert_eq!(
                    decide(&caller, action, resource, &Policies::default()).is_ok(),
                    grant.verbs == CHANGE && kind == Some(grant.kind),
                    "{action} on {resource} with {grant:?}"
                );
            }
        }
    }
}
