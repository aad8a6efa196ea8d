//! Regions and endpoints of AWS, by the rules of its SDKs.
//!
//! Sources: `partitions.json` and the endpoint rules of Kinesis, SNS and STS in botocore 1.43.

/// A group of regions with its own domains and its own IAM.
#[derive(Debug, PartialEq, Eq)]
struct Partition {
    /// How the names of its regions begin.
    prefix: &'static str,
    domain: &'static str,
    /// The domain of the hosts that also have IPv6.
    dual_stack_domain: &'static str,
}

impl Partition {
    const COMMERCIAL: Self = Self::new("", "amazonaws.com", "api.aws");
    const GOVERNMENT: Self = Self::new("us-gov-", "amazonaws.com", "api.aws");
    const ISO: Self = Self::new("us-iso-", "c2s.ic.gov", "api.aws.ic.gov");
    const ISO_B: Self = Self::new("us-isob-", "sc2s.sgov.gov", "api.aws.scloud");

    const fn new(
        prefix: &'static str,
        domain: &'static str,
        dual_stack_domain: &'static str,
    ) -> Self {
        Self {
            prefix,
            domain,
            dual_stack_domain,
        }
    }

    fn of(region: &str) -> Self {
        let special = [
            Self::GOVERNMENT,
            Self::ISO,
            Self::ISO_B,
            Self::new("cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"),
            Self::new("eusc-", "amazonaws.eu", "api.amazonwebservices.eu"),
            Self::new("eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
            Self::new("us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"),
        ];
        let found = special.into_iter().find(|it| region.starts_with(it.prefix));
        found.unwrap_or(Self::COMMERCIAL)
    }
}

/// Where the calls about one stream go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamUrls {
    /// For descriptions and lists of shards.
    pub control: String,
    /// For iterators, records and subscriptions.
    pub data: String,
}

/// Finds the URLs of services with the settings of the process. A region that comes from a manifest must pass [`is_aws_region`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwsEndpoints {
    uses_fips: bool,
    uses_dual_stack: bool,
    own_region: Option<String>,
    sts: Option<String>,
}

impl AwsEndpoints {
    /// Ignores `AWS_ENDPOINT_URL` and `AWS_ENDPOINT_URL_KINESIS`, which name Anabranch.
    pub fn discover(environment: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let is_on = |name: &str| variable(name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let own_region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        Self {
            uses_fips: is_on("AWS_USE_FIPS_ENDPOINT"),
            uses_dual_stack: is_on("AWS_USE_DUALSTACK_ENDPOINT"),
            own_region: own_region.filter(|region| is_aws_region(region)),
            sts: variable("AWS_ENDPOINT_URL_STS"),
        }
    }

    /// The regional endpoint of Kinesis, SNS or STS.
    pub fn service(&self, service: &str, region: &str) -> String {
        // The usual hosts of that partition comply with FIPS, and it has no others.
        if Partition::of(region) == Partition::GOVERNMENT && !self.uses_dual_stack {
            return format!("https://{service}.{region}.amazonaws.com");
        }
        self.url(service, region)
    }

    /// The hosts of the account that owns a stream.
    pub fn stream(&self, account: &str, region: &str) -> StreamUrls {
        let has_account_hosts =
            ![Partition::ISO, Partition::ISO_B].contains(&Partition::of(region));
        let url = |plane: &str| {
            if has_account_hosts {
                self.url(&format!("{account}.{plane}-kinesis"), region)
            } else {
                self.service("kinesis", region)
            }
        };
        StreamUrls {
            control: url("control"),
            data: url("data"),
        }
    }

    /// The endpoint of STS. Any text is safe as `region`, so a manifest cannot choose the host that gets a token.
    pub fn sts(&self, region: &str) -> String {
        let region = if is_aws_region(region) {
            region
        } else {
            "us-east-1"
        };
        let configured = self.sts.clone();
        configured.unwrap_or_else(|| self.service("sts", region))
    }

    /// The regions whose STS can give keys for a resource in `region`, in the order in which to try them.
    ///
    /// The SDKs use the region of the process, which may be the only one that a private network reaches. But that region can also
    /// be a mere name for Anabranch's own ARNs, so the region of the resource follows.
    pub fn sts_regions(&self, region: &str) -> Vec<String> {
        let is_alternative =
            |own: &&str| *own != region && Partition::of(own) == Partition::of(region);
        let own = self.own_region.as_deref().filter(is_alternative);
        own.into_iter().chain([region]).map(str::to_owned).collect()
    }

    fn url(&self, name: &str, region: &str) -> String {
        let partition = Partition::of(region);
        let fips = if self.uses_fips { "-fips" } else { "" };
        let domain = if self.uses_dual_stack {
            partition.dual_stack_domain
        } else {
            partition.domain
        };
        format!("https://{name}{fips}.{region}.{domain}")
    }
}

/// Whether `text` has the form of `eu-central-1` or `us-gov-west-1`.
pub fn is_aws_region(text: &str) -> bool {
    let parts: Vec<&str> = text.split('-').collect();
    let [area, words @ .., number] = &parts[..] else {
        return false;
    };
    let is_word =
        |word: &&str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase());
    area.len() <= 4
        && is_word(area)
        && !words.is_empty()
        && words.iter().all(is_word)
        && number.parse::<u8>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(variables: &[(&str, &str)]) -> AwsEndpoints {
        AwsEndpoints::discover(|name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    /// The hosts are those that botocore resolves for a stream of the account 1.
    #[test]
    fn a_stream_has_the_hosts_of_its_account_and_partition() {
        let special = [
            ("AWS_USE_FIPS_ENDPOINT", "true"),
            ("AWS_USE_DUALSTACK_ENDPOINT", "true"),
        ];
        for row in [
            "1.data-kinesis.eu-central-1.amazonaws.com 1.data-kinesis-fips.eu-central-1.api.aws",
            "1.data-kinesis.cn-north-1.amazonaws.com.cn 1.data-kinesis-fips.cn-north-1.api.amazonwebservices.com.cn",
            "1.data-kinesis.eusc-de-east-1.amazonaws.eu 1.data-kinesis-fips.eusc-de-east-1.api.amazonwebservices.eu",
            "1.data-kinesis.us-gov-west-1.amazonaws.com 1.data-kinesis-fips.us-gov-west-1.api.aws",
            "kinesis.us-iso-east-1.c2s.ic.gov kinesis-fips.us-iso-east-1.api.aws.ic.gov",
            "kinesis.us-isob-east-1.sc2s.sgov.gov kinesis-fips.us-isob-east-1.api.aws.scloud",
            "1.data-kinesis.eu-isoe-west-1.cloud.adc-e.uk 1.data-kinesis-fips.eu-isoe-west-1.api.cloud-aws.adc-e.uk",
            "1.data-kinesis.us-isof-south-1.csp.hci.ic.gov 1.data-kinesis-fips.us-isof-south-1.api.aws.hci.ic.gov",
        ] {
            let region = row.split('.').find(|label| is_aws_region(label));
            let region = region.expect("each host has its region");
            for (endpoints, host) in [endpoints(&[]), endpoints(&special)]
                .iter()
                .zip(row.split(' '))
            {
                let urls = endpoints.stream("1", region);
                assert_eq!(urls.data, format!("https://{host}"));
                assert_eq!(urls.control, urls.data.replace("data-", "control-"));
            }
        }
    }

    #[test]
    fn fips_has_no_own_regional_hosts_in_the_government_partition() {
        let fips = endpoints(&[("AWS_USE_FIPS_ENDPOINT", "TRUE")]);
        assert_eq!(
            fips.sts("us-west-2"),
            "https://sts-fips.us-west-2.amazonaws.com"
        );
        assert_eq!(
            fips.sts("us-gov-west-1"),
            "https://sts.us-gov-west-1.amazonaws.com"
        );
        assert_eq!(
            fips.sts("a.example/"),
            "https://sts-fips.us-east-1.amazonaws.com"
        );
    }

    #[test]
    fn sts_is_asked_in_the_own_region_first_unless_that_is_in_another_partition() {
        let own = endpoints(&[("AWS_REGION", "eu-west-1")]);
        assert_eq!(own.sts_regions("us-west-2"), ["eu-west-1", "us-west-2"]);
        assert_eq!(own.sts_regions("eu-west-1"), ["eu-west-1"]);
        assert_eq!(own.sts_regions("us-gov-west-1"), ["us-gov-west-1"]);
        let unknown = endpoints(&[("AWS_REGION", "local")]);
        assert_eq!(unknown.sts_regions("us-west-2"), ["us-west-2"]);
    }

    #[test]
    fn a_region_cannot_name_another_host() {
        for region in [
            "eu-central-1",
            "us-gov-west-1",
            "cn-north-1",
            "eusc-de-east-1",
        ] {
            assert!(is_aws_region(region), "{region}");
        }
        for text in [
            "",
            "auto",
            "s3",
            "s3-us-west-2",
            "a.example/-b-1",
            "us-1",
            "us--1",
        ] {
            assert!(!is_aws_region(text), "{text}");
        }
    }
}
