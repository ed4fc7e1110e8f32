//! `deploy/install` applies what Helm renders for the same settings.

use crate::chart::objects;
use crate::install_script::{Outcome, install};
use crate::manifests::documents;

#[test]
fn openshift_assigns_the_user_unless_an_operator_runs_with_the_fixed_one() {
    let name = "Deployment quorate-system quorate-operator";
    for (running, user) in [("", "none"), ("65532/", "none"), ("/2", "none"), ("65532/2", "65532")] {
        let variables = [("GROUP", "security.openshift.io"), ("RUNNING", running)];
        let Outcome { has_succeeded, printed, calls, applied } =
            install(&["--image=a/quorate:v1"], &variables);
        assert!(has_succeeded, "{printed}{calls}");
        let rendered =
            objects(&["--set=image.repository=a/quorate,image.tag=v1", &format!("--set=runAsUser={user}")]);
        assert_eq!(documents(&applied.unwrap())[name]["spec"], rendered[name]["spec"], "{running}");
    }
}
