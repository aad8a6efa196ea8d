//! Regions and endpoints of AWS.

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

/// The regional endpoint of a service.
pub fn aws_endpoint(service: &str, region: &str) -> String {
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("https://{service}.{region}.amazonaws.com{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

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
