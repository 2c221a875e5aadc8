//! The list of a cluster's initial members in etcd's syntax: `name=url,name=url`.

use crate::InitialMember;

/// Parses the list. A member with several addresses appears several times. The caller prefixes an error with
/// the name of the list.
pub fn parse(list: &str) -> Result<Vec<InitialMember>, String> {
    let mut members: Vec<InitialMember> = Vec::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let Some((name, url)) = item.split_once('=') else {
            return Err(format!("has {item:?}, which is not of the form name=url"));
        };
        let url = url.trim_end_matches('/').to_owned();
        check_peer_url(&url)?;
        if let Some(other) = members.iter().find(|member| member.peer_urls.contains(&url)) {
            return Err(format!("gives {url} twice: to {:?} and {name:?}", other.name));
        }
        InitialMember::add(&mut members, name, url);
    }
    Ok(members)
}

/// Checks the syntax of a peer URL. Host names are allowed, because peers resolve them when they connect.
pub fn check_peer_url(url: &str) -> Result<(), String> {
    if url.strip_prefix("unix://").is_some_and(|path| !path.is_empty()) {
        return Ok(());
    }
    let port = url
        .strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"))
        .filter(|authority| !authority.contains(['/', '?', '#', '@']))
        .and_then(|authority| authority.rsplit_once(':'))
        .filter(|(host, _)| !host.is_empty())
        .and_then(|(_, port)| port.parse::<u16>().ok());
    match port {
        Some(_) => Ok(()),
        None => Err(format!(
            "{url:?} is not of the form http://host:port, https://host:port or unix://path"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_listed_by_name() {
        let members = parse("a=http://x:1/, b=http://y:1,a=http://z:1").unwrap();
        assert_eq!(members.len(), 2);
        assert_eq!(members[0].peer_urls, ["http://x:1", "http://z:1"]);
        for bad in [
            "a",
            "a=",
            "a=x:1",
            "a=unixs://x:1",
            "a=http://x",
            "a=http://x:1,b=http://x:1",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
