pub use quorate_report::backup::manifest::*;
