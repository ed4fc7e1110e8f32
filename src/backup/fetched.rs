pub use quorate_report::backup::fetched::*;
