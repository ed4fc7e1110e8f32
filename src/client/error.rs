//! The text and the kind of a client's errors.

pub use quorate_etcd::error::EtcdError;

/// The kind of the error, if it is one that callers handle specially.
pub fn classify(error: &etcd_client::Error) -> Option<EtcdError> {
    EtcdError::of(&whole_message(error))
}

/// etcd's message, or the transport's. The `Display` of a gRPC status would add its code and nested causes.
pub fn error_message(error: &etcd_client::Error) -> String {
    readable_message(whole_message(error))
}

fn whole_message(error: &etcd_client::Error) -> String {
    if let etcd_client::Error::GRpcStatus(status) = error {
        return with_causes(status.message().to_owned(), status);
    }
    with_causes(error.to_string(), error)
}

/// An error and its causes in one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    readable_message(with_causes(error.to_string(), error))
}

fn with_causes(mut text: String, error: &dyn std::error::Error) -> String {
    let mut cause = error.source();
    while let Some(source) = cause {
        let source_text = source.to_string();
        if !text.contains(&source_text) {
            text = format!("{text}: {source_text}");
        }
        cause = source.source();
    }
    text
}

/// Removes the `Debug` forms that libraries put into their messages. kube appends the `Debug` form of the apiserver's answer. The error
/// of a connection that has failed before has that of tonic's error, which ends with the system's message.
fn readable_message(text: String) -> String {
    if let Some((message, _)) = text.split_once(" (Status { status: ")
        && text.ends_with("})")
    {
        return message.to_owned();
    }
    let readable = text.split_once("tonic::transport::Error(").and_then(|(before, debug)| {
        Some(format!("{before}{}", debug.rsplit_once("message: \"")?.1.split_once('"')?.0))
    });
    readable.unwrap_or(text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_debug_form_of_a_transport_error_is_reduced_to_its_cause() {
        let debug = r#"failed: tonic::transport::Error(Transport, ConnectError(Os { code: 111, message: "Connection refused" }))"#;
        assert_eq!(super::chain(&std::io::Error::other(debug)), "failed: Connection refused");
    }

    #[test]
    fn the_debug_form_of_an_answer_of_the_apiserver_is_left_out() {
        let debug = "ApiError: it is ill: InternalError (Status { status: Some(Failure), code: 500 })";
        assert_eq!(super::chain(&std::io::Error::other(debug)), "ApiError: it is ill: InternalError");
    }
}
