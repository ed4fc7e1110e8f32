//! A cluster's certificates: their state, the user's own, and the rotation of the CA.

pub mod credentials;
pub mod rotation;
pub mod user_certificates;
