//! A cluster's certificates: their state, the user's own, the rotation of the CA, and revocation.

pub mod chains;
pub mod client_ca;
pub mod credentials;
pub mod loaded_files;
pub mod pem;
pub mod revocation;
pub mod rotation;
pub mod user_certificates;
