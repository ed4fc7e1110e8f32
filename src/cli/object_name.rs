//! Names of objects in arguments, also with their kind before them, as `kubectl get -o name` prints them.

pub(crate) fn parse_cluster(argument: &str) -> Result<String, String> {
    without_kind(argument, "EtcdCluster", "ec")
}

pub(crate) fn parse_mirror(argument: &str) -> Result<String, String> {
    without_kind(argument, "EtcdMirror", "em")
}

/// A member has the name of its Pod.
pub(crate) fn parse_member(argument: &str) -> Result<String, String> {
    without_kind(argument, "Pod", "po")
}

fn without_kind(argument: &str, kind: &str, short_name: &str) -> Result<String, String> {
    let Some((resource, name)) = argument.split_once('/') else { return Ok(argument.to_owned()) };
    let word = resource.split('.').next().unwrap_or_default();
    let spellings = [kind, &format!("{kind}s"), short_name];
    if spellings.iter().any(|spelling| spelling.eq_ignore_ascii_case(word)) && !name.is_empty() {
        return Ok(name.to_owned());
    }
    Err(format!("write NAME or {short_name}/NAME; a namespace is chosen with -n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_kubectl_are_taken() {
        for argument in
            ["main", "ec/main", "EtcdCluster/main", "etcdclusters/main", "etcdcluster.quorate.dev/main"]
        {
            assert_eq!(parse_cluster(argument).as_deref(), Ok("main"), "{argument}");
        }
        assert_eq!(parse_member("pod/main-1").as_deref(), Ok("main-1"));
        for argument in ["prod/main", "em/main", "ec/"] {
            assert!(parse_cluster(argument).unwrap_err().contains("-n"), "{argument}");
        }
    }
}
