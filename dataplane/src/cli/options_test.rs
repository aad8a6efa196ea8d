//! Options from flags and the config file.

use anabranch_server::options::{Authentication, LimitSetting};
use anabranch_server::standalone::StandaloneOptions;
use clap::{FromArgMatches as _, Parser as _};

use super::{config_file, setting_names};

#[derive(Debug, clap::Parser)]
struct TestCommand {
    #[command(flatten)]
    args: StandaloneOptions,
}

/// Parses `flags` with a config file of `settings`. Environment variables are not tested: all tests share one process.
fn options(flags: &[&str], settings: &[(&str, &str)]) -> Result<StandaloneOptions, String> {
    let settings = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let command =
        config_file::set_defaults(<TestCommand as clap::CommandFactory>::command(), &settings);
    let line = std::iter::once("standalone").chain(flags.iter().copied());
    let matches = command
        .try_get_matches_from(line)
        .map_err(|error| error.to_string())?;
    let command = TestCommand::from_arg_matches(&matches).map_err(|error| error.to_string())?;
    command.args.validate().map_err(|error| error.to_string())?;
    Ok(command.args)
}

#[test]
fn a_flag_wins_over_the_file_and_the_file_over_the_default() {
    let file = [
        ("listen", "127.0.0.1:1111"),
        ("region", "eu-west-1"),
        ("allow-anonymous", "true"),
    ];
    let options = options(&["--listen", "127.0.0.1:2222"], &file).expect("well-formed");
    assert_eq!(options.listeners.listen.port(), 2222);
    assert_eq!(options.access.region, "eu-west-1");
    assert_eq!(options.access.account_id, "000000000000");
    assert_eq!(
        options.authentication().expect("a method"),
        Authentication::Anonymous
    );
}

#[test]
fn a_flag_can_turn_off_what_the_file_turned_on() {
    let file = [("no-limits", "true"), ("allow-anonymous", "yes")];
    assert!(options(&[], &file).expect("well-formed").limits.no_limits);
    assert!(
        !options(&["--no-limits=false"], &file)
            .expect("well-formed")
            .limits
            .no_limits
    );
}

#[test]
fn an_invalid_value_in_the_file_is_refused() {
    let error =
        options(&["--allow-anonymous"], &[("tail-cache-bytes", "lots")]).expect_err("not a size");
    assert!(error.contains("tail-cache-bytes"), "{error}");
}

#[test]
fn an_authentication_method_is_required() {
    assert!(
        options(&[], &[])
            .expect_err("no choice")
            .contains("--allow-anonymous")
    );
    let both = ["--allow-anonymous", "--credentials", "keys.yaml"];
    assert!(
        options(&both, &[])
            .expect_err("both")
            .contains("exclude each other")
    );
}

#[test]
fn tls_needs_all_three_settings() {
    let partly = ["--allow-anonymous", "--tls-listen", "127.0.0.1:4568"];
    assert!(
        options(&partly, &[])
            .expect_err("no certificate")
            .contains("--tls-cert")
    );
    let file = [("tls-cert", "a.pem"), ("tls-key", "a.key")];
    assert!(
        options(&partly, &file)
            .expect("whole")
            .listeners
            .tls()
            .is_some()
    );
}

#[test]
fn a_disk_reserve_below_the_minimum_is_refused() {
    let with = |reserve: &str| options(&["--allow-anonymous", "--reserve-bytes", reserve], &[]);
    let error = with("64MiB").expect_err("too little");
    assert!(error.contains("at least 128MiB"), "{error}");
    let file = [("reserve-bytes", "0")];
    assert!(options(&["--allow-anonymous"], &file).is_err());
    let storage = with("128MiB").expect("enough").storage;
    assert_eq!(storage.reserve_bytes, Some(128 << 20));
}

#[test]
fn each_limit_is_a_number_or_off_in_flags_and_in_the_file() {
    let flags = [
        "--allow-anonymous",
        "--shard-read-calls-per-second=off",
        "--control-plane-limits",
    ];
    let file = [("creating-streams", "off"), ("shards-per-account", "7")];
    let limits = options(&flags, &file).expect("well-formed").limits;
    assert_eq!(limits.shard_read_calls_per_second, Some(LimitSetting::Off));
    assert_eq!(limits.creating_streams, Some(LimitSetting::Off));
    assert_eq!(limits.shards_per_account, Some(LimitSetting::At(7)));
    assert_eq!(limits.consumers_per_stream, None);
    assert!(limits.control_plane_limits && !limits.no_limits);
}

#[test]
fn the_admin_listener_can_be_turned_off() {
    assert_eq!(
        options(&["--allow-anonymous", "--admin-listen", "off"], &[])
            .expect("well-formed")
            .listeners
            .admin_listen
            .address(),
        None
    );
}

#[test]
fn every_flag_has_an_environment_variable() {
    for argument in <TestCommand as clap::CommandFactory>::command().get_arguments() {
        let Some(long) = argument
            .get_long()
            .filter(|long| !["help", "log"].contains(long))
        else {
            continue;
        };
        let expected = format!("ANABRANCH_{}", long.replace('-', "_").to_ascii_uppercase());
        assert_eq!(
            argument.get_env().and_then(|name| name.to_str()),
            Some(expected.as_str())
        );
    }
}

#[test]
fn a_config_file_accepts_every_flag_except_config() {
    let names = setting_names();
    assert!(names.contains(&"data-dir".to_owned()));
    assert!(!names.contains(&"config".to_owned()));
    TestCommand::parse_from(["standalone", "--allow-anonymous"]);
}
