//! Errors between the user and the Kubernetes API, with messages that say what to do.

use kube::client::AuthError;
use quorate_backup::jobs::error::JobError;

use crate::exit::Exit;

/// An error with its own message and exit code.
#[derive(thiserror::Error, Debug)]
pub(crate) enum Problem {
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// Any other failure, such as an object that does not exist, or an etcd that does not answer.
    #[error("{0}")]
    Other(String),
    /// A failure whose message ends with a command to copy, so that no full stop may follow.
    #[error("{0}")]
    WithCommand(String),
    /// Kubernetes or etcd has refused the request or the credentials.
    #[error("{0}")]
    Forbidden(String),
    /// The login to Kubernetes has failed. kube's own message is left out, because it may quote a plugin's arguments and output.
    #[error("the kubeconfig's user has no usable credentials; `kubectl version` shows why")]
    NoCredentials,
    /// The Kubernetes API has not answered within the deadline of a request.
    #[error(
        "the Kubernetes API at {address} did not answer within {seconds} s; check that it is the right one \
             (kubectl config current-context), or set a longer --timeout"
    )]
    Timeout { address: String, seconds: f64 },
    /// Any other wait has timed out, such as for a Pod, a login or a restore.
    #[error("{0}")]
    Late(String),
    /// There is no connection.
    #[error("the Kubernetes API at {address} cannot be reached: {cause}")]
    Unreachable {
        address: String,
        /// The innermost error, because the outer ones only say "client error".
        cause: String,
    },
    /// The API server does not know the resource.
    #[error(
        "Quorate is not installed in this Kubernetes cluster: it does not know the resource \
             etcdclusters.quorate.dev. Install the definitions with \
             `kubectl quorate crds | kubectl apply --server-side -f -`, then the operator. They need Kubernetes 1.30 or newer"
    )]
    NotInstalled,
    /// Any other error of the API server.
    #[error("could not {request}: the Kubernetes API answered {code}, {message}")]
    Refused { request: String, code: u16, message: String },
    /// There was no answer, or it cannot be read.
    #[error("could not {request}")]
    Request { request: String, source: Box<kube::Error> },
}

impl Problem {
    /// Whether the request may succeed if it is repeated, as after a restart of the API server.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Refused { .. } | Self::Request { .. } | Self::Timeout { .. }
        )
    }
}

/// A request to the Kubernetes API, in the terms of RBAC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    /// Such as `get`, `list` or `patch`.
    pub(crate) verb: &'a str,
    /// Plural name and group of the resource.
    pub(crate) resource: &'a str,
    /// Name of the object, if the request is for only one.
    pub(crate) name: Option<&'a str>,
    /// `None` means all namespaces.
    pub(crate) namespace: Option<&'a str>,
}

impl std::fmt::Display for Request<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { verb, resource, name, namespace } = self;
        write!(formatter, "{verb} {resource}")?;
        if let Some(name) = name {
            write!(formatter, " {name}")?;
        }
        match namespace {
            Some(namespace) => write!(formatter, " in namespace {namespace}"),
            None => write!(formatter, " in all namespaces"),
        }
    }
}

const UNAUTHORIZED: u16 = 401;
const FORBIDDEN: u16 = 403;
const NOT_FOUND: u16 = 404;

/// Turns kube's error for a request to `address` into a [`Problem`].
pub(crate) fn classify(error: kube::Error, request: &Request<'_>, address: &str) -> Problem {
    let unreachable = |cause| Problem::Unreachable { address: address.to_owned(), cause };
    #[expect(clippy::wildcard_enum_match_arm, reason = "kube's enum depends on its features")]
    match error {
        kube::Error::Api(status) if status.code == FORBIDDEN => forbidden_problem(request),
        kube::Error::Api(status) if status.code == UNAUTHORIZED => Problem::Forbidden(format!(
            "the Kubernetes API at {address} does not accept your credentials; log in again or choose another \
             --context"
        )),
        // If the resource itself is unknown, the answer does not name an object.
        kube::Error::Api(status)
            if status.code == NOT_FOUND
                && request.resource.ends_with(quorate_api::GROUP)
                && status.details.as_ref().is_none_or(|details| details.name.is_empty()) =>
        {
            Problem::NotInstalled
        }
        kube::Error::Api(status) => {
            Problem::Refused { request: request.to_string(), code: status.code, message: status.message }
        }
        kube::Error::UpgradeConnection(kube::client::UpgradeConnectionError::ProtocolSwitch(code))
            if code.as_u16() == FORBIDDEN =>
        {
            forbidden_problem(request)
        }
        kube::Error::HyperError(source) => unreachable(innermost_message(&source)),
        kube::Error::Auth(_) => Problem::NoCredentials,
        // A login may have to be repeated before a request.
        kube::Error::Service(source) => match source.downcast::<Problem>() {
            Ok(problem) => *problem,
            Err(source) if source.is::<AuthError>() => Problem::NoCredentials,
            Err(source) => unreachable(innermost_message(source.as_ref())),
        },
        other => Problem::Request { request: request.to_string(), source: Box::new(other) },
    }
}

fn forbidden_problem(request: &Request<'_>) -> Problem {
    let narrower = match request.namespace {
        Some(_) => "",
        None => ", or name one namespace with -n",
    };
    Problem::Forbidden(format!(
        "you may not {request}; ask an administrator of this Kubernetes cluster for that right{narrower}"
    ))
}

pub(crate) fn innermost_message(error: &(dyn std::error::Error + 'static)) -> String {
    let mut deepest = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    deepest.to_string()
}

/// The exit code for an error.
pub(crate) fn exit_code(error: &anyhow::Error) -> Exit {
    if matches!(error.downcast_ref(), Some(JobError::Late(_))) {
        return Exit::Timeout;
    }
    match error.chain().find_map(|cause| cause.downcast_ref::<Problem>()) {
        Some(Problem::Usage(_)) => Exit::Usage,
        Some(Problem::Forbidden(_)) => Exit::Forbidden,
        Some(Problem::Timeout { .. } | Problem::Late(_)) => Exit::Timeout,
        Some(
            Problem::Other(_)
            | Problem::WithCommand(_)
            | Problem::Unreachable { .. }
            | Problem::NoCredentials
            | Problem::NotInstalled
            | Problem::Refused { .. }
            | Problem::Request { .. },
        )
        | None => Exit::Unavailable,
    }
}

/// One sentence for each error in the chain. An error whose text is already part of the previous one is left out.
pub(crate) fn to_sentences(error: &anyhow::Error) -> String {
    let mut lines: Vec<String> = Vec::new();
    let mut previous_text = String::new();
    for cause in error.chain() {
        let text = cause.to_string();
        if !lines.is_empty() && previous_text.contains(&text) {
            continue;
        }
        let lead = if lines.is_empty() { "Error" } else { "  because" };
        let ends_with_command = matches!(cause.downcast_ref(), Some(Problem::WithCommand(_)));
        let stop = if text.ends_with(['.', '!', '?']) || ends_with_command { "" } else { "." };
        lines.push(format!("{lead}: {text}{stop}"));
        previous_text = text;
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use kube::core::Status;

    use super::*;

    const LIST: Request<'_> =
        Request { verb: "list", resource: "etcdclusters.quorate.dev", name: None, namespace: Some("prod") };

    fn check(error: kube::Error, code: Exit, expected: &Expect) {
        let error = anyhow::Error::from(classify(error, &LIST, "https://10.0.0.1:6443"));
        assert_eq!(exit_code(&error), code);
        expected.assert_eq(&to_sentences(&error));
    }

    fn answer(code: u16, reason: &str, message: &str) -> kube::Error {
        kube::Error::Api(Status::failure(message, reason).with_code(code).boxed())
    }

    #[test]
    fn forbidden_names_verb_resource_and_namespace() {
        check(
            answer(403, "Forbidden", "etcdclusters.quorate.dev is forbidden: User \"eve\" cannot list …"),
            Exit::Forbidden,
            &expect![
                "Error: you may not list etcdclusters.quorate.dev in namespace prod; ask an administrator of this Kubernetes cluster for that right."
            ],
        );
    }

    #[test]
    fn an_unknown_kind_says_how_to_install() {
        check(
            answer(404, "Failed to parse error data", "404 page not found"),
            Exit::Unavailable,
            &expect![
                "Error: Quorate is not installed in this Kubernetes cluster: it does not know the resource etcdclusters.quorate.dev. Install the definitions with `kubectl quorate crds | kubectl apply --server-side -f -`, then the operator. They need Kubernetes 1.30 or newer."
            ],
        );
    }

    #[test]
    fn no_connection_names_the_address_and_the_innermost_cause() {
        let refused = std::io::Error::new(std::io::ErrorKind::ConnectionRefused, "connection refused");
        check(
            kube::Error::Service(Box::new(std::io::Error::other(refused))),
            Exit::Unavailable,
            &expect![
                "Error: the Kubernetes API at https://10.0.0.1:6443 cannot be reached: connection refused."
            ],
        );
    }

    #[test]
    fn bad_credentials_are_not_called_a_missing_right() {
        check(
            answer(401, "Unauthorized", "Unauthorized"),
            Exit::Forbidden,
            &expect![
                "Error: the Kubernetes API at https://10.0.0.1:6443 does not accept your credentials; log in again or choose another --context."
            ],
        );
    }

    #[test]
    fn any_other_answer_is_quoted() {
        check(
            answer(500, "InternalError", "etcd is on fire"),
            Exit::Unavailable,
            &expect![
                "Error: could not list etcdclusters.quorate.dev in namespace prod: the Kubernetes API answered 500, etcd is on fire."
            ],
        );
    }

    #[test]
    fn no_full_stop_follows_a_command() {
        let error = Problem::WithCommand("run:\n  kubectl get ec".to_owned()).into();
        assert_eq!(to_sentences(&error), "Error: run:\n  kubectl get ec");
    }

    #[test]
    fn a_level_that_repeats_the_one_below_is_said_once() {
        let inner = std::io::Error::other("the disk is full");
        let error =
            anyhow::Error::from(inner).context("could not write: the disk is full").context("no picture");
        expect![[r#"
            Error: no picture.
              because: could not write: the disk is full."#]]
        .assert_eq(&to_sentences(&error));
    }
}
