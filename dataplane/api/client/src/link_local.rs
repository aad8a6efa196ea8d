//! Keeps the connections of pipes from link-local addresses, where clouds hand out the credentials of a machine.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use tokio::net::lookup_host;

/// The environment variable with which an installation allows these addresses.
const ALLOW: &str = "ANABRANCH_PIPE_ALLOW_LINK_LOCAL";

static IS_ALLOWED: LazyLock<bool> =
    LazyLock::new(|| std::env::var(ALLOW).is_ok_and(|value| value == "true"));

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is a link-local address, which a pipe calls only if its worker has {ALLOW}=true")]
pub struct LinkLocalError(IpAddr);

/// Fails if a pipe may not call `address`.
pub fn check_address(address: IpAddr) -> Result<(), LinkLocalError> {
    if is_link_local(address) && !*IS_ALLOWED {
        return Err(LinkLocalError(address));
    }
    Ok(())
}

/// Fails if the host of a URL is such an address. A name passes, because [`resolve`] checks its addresses.
pub fn check_host(host: &str) -> Result<(), LinkLocalError> {
    let address = host.trim_matches(['[', ']']).parse();
    address.map_or(Ok(()), check_address)
}

/// The addresses of a host. Fails if a pipe may not call one of them.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let addresses: Vec<_> = lookup_host((host, port)).await?.collect();
    for address in &addresses {
        check_address(address.ip()).map_err(io::Error::other)?;
    }
    Ok(addresses)
}

fn is_link_local(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        // AWS has its metadata service for IPv6 at a unique local address.
        IpAddr::V6(address) => {
            address.is_unicast_link_local() || address.segments()[..2] == [0xfd00, 0xec2]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_link_local_hosts_are_denied() {
        for (host, is_denied) in [
            ("169.254.169.254", true),
            ("169.254.0.1", true),
            ("[::ffff:169.254.169.254]", true),
            ("[fe80::1]", true),
            ("febf::1", true),
            ("[fd00:ec2::254]", true),
            ("169.255.0.1", false),
            ("127.0.0.1", false),
            ("10.0.0.1", false),
            ("[fd00::1]", false),
            ("database", false),
        ] {
            assert_eq!(check_host(host).is_err(), is_denied, "{host}");
        }
    }
}
