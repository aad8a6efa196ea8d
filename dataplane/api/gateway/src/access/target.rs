//! Turns the names and ARNs of a request into typed resources, and finds their policies in the catalog.
//!
//! A resource has one ARN here, however the request spells it: patterns match text, but a lookup ignores the partition of
//! an ARN and the leading zeros of a consumer's time. A malformed name stands for all resources of its kind, so only a
//! caller who may know that it does not exist gets that error.

use anabranch_access::{Owner, Resource, StreamPart};
use anabranch_channels::Channel;
use anabranch_domain::catalog::{Consumer, Queue, Stream};
use anabranch_domain::{ConsumerArn, ConsumerName, StreamArn, StreamName};

use super::Access;
use crate::request::addressing::{self, ConsumerAddress, StreamAddress};

/// The resource of a request, with the policies that apply to it.
#[derive(Clone)]
pub(crate) struct Target<'a> {
    pub(super) resource: Resource,
    pub(super) policy: Option<&'a str>,
    /// Other resources that the request affects. Their policies can deny the request, but not allow it.
    pub(super) related: Vec<Target<'a>>,
}

impl<'a> Target<'a> {
    fn new(resource: Resource, policy: Option<&'a str>) -> Self {
        Self {
            resource,
            policy,
            related: Vec::new(),
        }
    }

    /// Lets the policy of `other` deny the request.
    #[must_use]
    pub(crate) fn unless_denied_by(mut self, other: Self) -> Self {
        self.related.push(other);
        self
    }

    fn as_owner(&self) -> Owner {
        match &self.resource {
            Resource::Stream(arn) => Owner::Stream(arn.clone()),
            _ => Owner::None,
        }
    }
}

impl Access<'_> {
    pub(crate) fn all_streams(&self) -> Target<'_> {
        Target::new(Resource::AllStreams(self.snapshot.account.id), None)
    }

    pub(crate) fn all_tables(&self) -> Target<'_> {
        Target::new(Resource::AllTables(self.snapshot.account.id), None)
    }

    pub(crate) fn metrics(&self) -> Target<'_> {
        Target::new(Resource::Metrics(self.snapshot.account.id), None)
    }

    pub(crate) fn table(&self, name: &str) -> Target<'_> {
        // Each of these characters would end the name inside an ARN.
        if name.contains([':', '/']) {
            return self.all_tables();
        }
        let table = Resource::Table {
            region: self.snapshot.account.region.clone(),
            account: self.snapshot.account.id,
            name: name.to_owned(),
        };
        Target::new(table, None)
    }

    pub(crate) fn stream_named(&self, name: &str) -> Target<'_> {
        match name.parse() {
            Ok(name) => self.stream_with_arn(self.snapshot.account.stream_arn(&name)),
            Err(_) => self.all_streams(),
        }
    }

    /// The ARN decides, because a lookup rejects a name that differs from it.
    pub(super) fn stream(&self, address: StreamAddress<'_>) -> Target<'_> {
        match address.arn.map(str::parse) {
            Some(Ok(arn)) => self.stream_with_arn(arn),
            Some(Err(_)) => self.all_streams(),
            None => self.stream_named(address.name()),
        }
    }

    fn stream_with_arn(&self, arn: StreamArn) -> Target<'_> {
        let policy = self
            .find_stream(&arn)
            .and_then(|stream| stream.resource_policy.as_deref());
        Target::new(Resource::Stream(arn), policy)
    }

    fn find_stream(&self, arn: &StreamArn) -> Option<&Stream> {
        let account = &self.snapshot.account;
        let is_here = arn.account == account.id && arn.region == account.region;
        let found = addressing::find_stream(&self.snapshot, arn.stream.as_str());
        found.filter(|_| is_here).map(AsRef::as_ref)
    }

    /// A consumer that a request names by its stream needs the permission for the stream.
    pub(super) fn consumer(&self, address: ConsumerAddress<'_>) -> Target<'_> {
        if let Some(arn) = address.arn {
            return self.consumer_with_arn(arn);
        }
        let mut stream = self.stream(StreamAddress {
            name: None,
            arn: address.stream_arn,
        });
        if let (Resource::Stream(arn), Some(name)) = (&stream.resource, address.name) {
            let registered = self.registered_consumer(arn, name);
            stream.related.extend(registered);
        }
        stream
    }

    pub(super) fn consumer_with_arn(&self, arn: &str) -> Target<'_> {
        let Ok(arn) = arn.parse::<ConsumerArn>() else {
            return self.all_streams();
        };
        let registered = self.registered_consumer(&arn.stream_arn, arn.name.as_str());
        let mut target = Target::new(Resource::Consumer(arn.clone()), None);
        if arn.created_secs == 0 {
            // Such a consumer needs no registration, which the policy of the stream could have denied.
            target.related.push(self.stream_with_arn(arn.stream_arn));
            target.related.extend(registered);
            return target;
        }
        let is_named = |found: &Target<'_>| found.resource == target.resource;
        registered.filter(is_named).unwrap_or(target)
    }

    pub(crate) fn consumer_named(
        &self,
        stream: &StreamName,
        name: &ConsumerName,
        created_secs: u64,
    ) -> Target<'_> {
        let arn = ConsumerArn {
            stream_arn: self.snapshot.account.stream_arn(stream),
            name: name.clone(),
            created_secs,
        };
        self.consumer_with_arn(&arn.to_string())
    }

    fn registered_consumer(&self, stream_arn: &StreamArn, name: &str) -> Option<Target<'_>> {
        let consumer: &Consumer = self.find_stream(stream_arn)?.consumers.get(name)?;
        let arn = ConsumerArn {
            stream_arn: stream_arn.clone(),
            name: consumer.name.clone(),
            created_secs: consumer.created.as_secs(),
        };
        let policy = consumer.resource_policy.as_deref();
        Some(Target::new(Resource::Consumer(arn), policy))
    }

    pub(super) fn queue_with_arn(&self, arn: &str) -> Target<'_> {
        match addressing::queue(&self.snapshot, arn) {
            Ok(found) => self.queue(found.stream, found.queue),
            Err(_) => self.missing_queue(arn),
        }
    }

    /// A missing queue has no stream. A key that is limited to streams must still see that its queue is deleted.
    pub(crate) fn missing_queue(&self, name: &str) -> Target<'_> {
        Target::new(Resource::Queue(self.part(name, Owner::Unknown)), None)
    }

    /// The policy of a stream does not cover its queues, as on AWS.
    pub(crate) fn queue<'q>(&self, stream: &Stream, queue: &'q Queue) -> Target<'q> {
        let account = &self.snapshot.account;
        let owner = Owner::Stream(account.stream_arn(&stream.name));
        let part = self.part(account.queue_arn(queue.id).to_string(), owner);
        Target::new(Resource::Queue(part), queue.resource_policy.as_deref())
    }

    /// The queue has no ID yet, so its ARN ends with `queue/*`.
    pub(crate) fn new_queue<'s>(&self, stream: Target<'s>) -> Target<'s> {
        let region = &self.snapshot.account.region;
        let account = self.snapshot.account.id;
        let partition = region.partition();
        let arn = format!("arn:{partition}:kinesis:{region}:{account}:queue/*");
        let queue = Resource::Queue(self.part(arn, stream.as_owner()));
        Target::new(queue, None).unless_denied_by(stream)
    }

    /// The catalog has no channels. So this target only admits the lookup, and [`Self::channel`] decides after it.
    pub(super) fn channel_to_look_up(&self, arn: &str) -> Target<'_> {
        Target::new(Resource::Channel(self.part(arn, Owner::Unknown)), None)
    }

    /// The policy of a stream does not cover its channels, as on AWS.
    pub(crate) fn channel(&self, channel: &Channel) -> Target<'_> {
        let owner = self.stream_named(channel.stream()).as_owner();
        let part = self.part(channel.arn(&self.snapshot.account), owner);
        Target::new(Resource::Channel(part), None)
    }

    /// The catalog has no pipes. So this target only admits the lookup, and [`Self::pipe`] decides after it.
    pub(crate) fn pipe_to_look_up(&self, name: &str) -> Target<'_> {
        Target::new(Resource::Pipe(self.part(name, Owner::Unknown)), None)
    }

    /// `stream` is `None` if there is no such pipe. A denial names the pipe and not its stream, so it reveals neither.
    pub(crate) fn pipe(&self, name: &str, stream: Option<&str>) -> Target<'_> {
        let stream = stream.map_or_else(|| self.all_streams(), |it| self.stream_named(it));
        let pipe = Resource::Pipe(self.part(name, stream.as_owner()));
        Target::new(pipe, None).unless_denied_by(stream)
    }

    /// The stream, consumer, queue or channel of a `ResourceARN`.
    pub(super) fn resource_with_arn(&self, arn: &str) -> Target<'_> {
        if addressing::is_queue_arn(arn) {
            self.queue_with_arn(arn)
        } else if addressing::is_channel_arn(arn) {
            self.channel_to_look_up(arn)
        } else if addressing::is_consumer_arn(arn) {
            self.consumer_with_arn(arn)
        } else {
            self.stream(StreamAddress::of_arn(arn))
        }
    }

    fn part(&self, name: impl Into<String>, owner: Owner) -> StreamPart {
        StreamPart {
            account: self.snapshot.account.id,
            name: name.into(),
            owner,
        }
    }
}
