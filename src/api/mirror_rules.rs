//! Validation rules of an EtcdMirror, in CEL: what `kubectl apply` refuses.
//!
//! **Invariant:** as in [`crate::rules`], every message names the field and ends with the solution.

use kube::core::Rule;

use crate::rules::rule_with_message_expression;

/// A CEL expression for both sites' names, joined by "or". Messages with it appear only if there are two sites. (The apiserver assumes
/// an unlimited cost for `join`.)
const EITHER_SITE: &str = "self.sites[0].name + ' or ' + self.sites[1].name";
/// A CEL expression for both sites' names, joined by "and".
const BOTH_SITES: &str = "self.sites[0].name + ' and ' + self.sites[1].name";

/// The names of the mirror's objects begin with its name, which is also the label that selects its Pods.
pub(crate) fn name_leaves_room_for_children() -> Rule {
    Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')").message(
        "metadata.name must be at most 40 characters: small letters, digits and dashes, beginning with a letter. \
         The names of a Deployment and of ConfigMaps begin with it. Choose a shorter or simpler name.",
    )
}

pub(crate) fn sites_are_two() -> Rule {
    rule_with_message_expression(
        "self.size() == 2".to_owned(),
        "'sites must be exactly two, the active one and the one that follows, and there are ' + \
         (self.size() < 2 ? 'fewer' : 'more') + '. Use one EtcdMirror for each pair of sites.'",
    )
}

/// If a namespace is set, the operator checks it: a rule cannot read the object's own namespace.
/// `namespace` is a reserved word of CEL, which Kubernetes before 1.32 accepts only escaped.
pub(crate) fn sites_are_not_one_cluster() -> Rule {
    Rule::new(
        "self.size() != 2 || !self.all(site, has(site.clusterRef) && !has(site.clusterRef.__namespace__)) || \
         self.exists(one, self.exists(other, one.clusterRef.name != other.clusterRef.name))",
    )
    .message(
        "sites name the same EtcdCluster twice: a cluster cannot follow itself. Use another clusterRef or external \
         for one of them.",
    )
}

pub(crate) fn sites_share_no_endpoint() -> Rule {
    Rule::new(
        "self.size() != 2 || !self.all(site, has(site.external)) || !self[0].external.endpoints.exists(endpoint, \
         endpoint in self[1].external.endpoints)",
    )
    .message(
        "sites have an endpoint in common, so they are the same cluster, which cannot follow itself. Use each endpoint \
         for one site only.",
    )
}

pub(crate) fn sites_keep_their_names() -> Rule {
    rule_with_message_expression(
        "oldSelf.all(old, self.exists(site, site.name == old.name))".to_owned(),
        "'names of sites cannot change: the records in etcd contain them. Keep ' + oldSelf[0].name + ' and ' + \
         oldSelf[1].name + ', or create a new EtcdMirror with another id.'",
    )
}

pub(crate) fn site_is_one_thing() -> Rule {
    Rule::new("has(self.clusterRef) != has(self.external)").message(
        "each of the sites must have exactly one of clusterRef and external, which say where its etcd is. Keep one of \
         them.",
    )
}

pub(crate) fn site_name_can_be_a_file() -> Rule {
    rule_with_message_expression(
        "self.matches('^[a-z]([-a-z0-9]{0,29}[a-z0-9])?$')".to_owned(),
        "'the name ' + self + ' in sites must be at most 31 small letters, digits and dashes, beginning with a \
         letter. Use one such as south.'",
    )
}

pub(crate) fn active_is_a_site() -> Rule {
    rule_with_message_expression(
        "self.sites.size() != 2 || self.sites.exists(site, site.name == self.active)".to_owned(),
        &format!("'active ' + self.active + ' is no name in sites. Use ' + {EITHER_SITE} + '.'"),
    )
}

pub(crate) fn ignore_site_is_a_site() -> Rule {
    rule_with_message_expression(
        "!has(self.ignoreSite) || self.sites.size() != 2 || self.sites.exists(site, site.name == self.ignoreSite)"
            .to_owned(),
        &format!("'ignoreSite ' + self.ignoreSite + ' is no name in sites. Use ' + {EITHER_SITE} + '.'"),
    )
}

pub(crate) fn id_can_be_a_key() -> Rule {
    rule_with_message_expression(
        "self.matches('^[a-z0-9-]{1,63}$') && self != 'claims'".to_owned(),
        "'id ' + self + ' cannot be a part of a key: it must be 1 to 63 small letters, digits and dashes, and not \
         claims. Use one such as default.'",
    )
}

pub(crate) fn id_stays() -> Rule {
    rule_with_message_expression(
        "self == oldSelf".to_owned(),
        "'id cannot change (' + oldSelf + ' -> ' + self + '): the checkpoint in etcd is stored under it. Keep ' + \
         oldSelf + ', or create a new EtcdMirror.'",
    )
}

pub(crate) fn mappings_name_both_sites() -> Rule {
    rule_with_message_expression(
        "!has(self.mappings) || self.sites.size() != 2 || self.mappings.all(mapping, mapping.prefixes.size() == 2 && \
         self.sites.all(site, site.name in mapping.prefixes))"
            .to_owned(),
        &format!(
            "'mappings: prefixes must have exactly the names of both sites, with a prefix for each. Use ' + {BOTH_SITES} + \
             '.'"
        ),
    )
}

/// A key in two mappings would have two names at the other site.
pub(crate) fn mappings_are_disjoint() -> Rule {
    Rule::new(
        "!has(self.mappings) || self.mappings.exists(mapping, self.sites.exists(site, !(site.name in \
         mapping.prefixes))) || self.sites.all(site, self.mappings.all(one, self.mappings.exists_one(other, \
         one.prefixes[site.name].startsWith(other.prefixes[site.name]))))",
    )
    .message(
        "mappings overlap: at one of the sites a prefix begins with another one, so a key would be mirrored twice. \
         Use prefixes of which none begins with another.",
    )
}

pub(crate) fn prefixes_exclude_mappings() -> Rule {
    Rule::new("!has(self.prefixes) || self.prefixes.size() == 0 || !has(self.mappings) || self.mappings.size() == 0")
        .message(
            "prefixes and mappings both select the keys. Use only mappings, with the same prefix for both sites where \
             the names stay.",
        )
}

pub(crate) fn prefixes_are_disjoint() -> Rule {
    Rule::new("self.all(one, self.exists_one(other, one.startsWith(other)))").message(
        "prefixes overlap: one begins with another one, so a key would be mirrored twice. Keep only the shorter one.",
    )
}

pub(crate) fn prefixes_are_not_the_mirrors() -> Rule {
    Rule::new("self.all(prefix, !prefix.startsWith('/__quorate/mirror/'))").message(
        "prefixes may not begin with /__quorate/mirror/, where mirrors keep their checkpoints. Use another prefix.",
    )
}

pub(crate) fn prefixes_are_no_patterns() -> Rule {
    Rule::new("self.all(prefix, !prefix.endsWith('*'))")
        .message("prefixes are not patterns. Write /app/, not /app/* or /app/.*. For keys that contain a *, use mappings.")
}

pub(crate) fn mappings_are_not_the_mirrors() -> Rule {
    Rule::new("self.all(site, !self[site].startsWith('/__quorate/mirror/'))").message(
        "mappings: prefixes may not begin with /__quorate/mirror/, where mirrors keep their checkpoints. Use \
         another prefix.",
    )
}

pub(crate) fn patterns_are_short() -> Rule {
    Rule::new("self.all(pattern, pattern.size() > 0 && pattern.size() <= 1024)").message(
        "ignore: a pattern must have from 1 to 1024 characters, because every key is matched with it. Use several short \
         patterns.",
    )
}

/// A CEL expression for whether `pattern` has the form of a glob or a bare prefix, like `refused_form` in
/// `src/report/mirror/config.rs`. The group in the last alternative passes over escapes and classes.
const IS_GLOB: &str =
    r"pattern.matches(r'(?s)^\*|/\*|/$|^(\\.|\[(\\.|[^\]\\])*\]|[^\\\[])*[a-zA-Z0-9_:-]\*')";
const GLOB_MESSAGE: &str = "ignore: a new pattern looks like a glob or a bare prefix, such as /cache/* or /cache/, so the keys \
     would be copied. Use a regular expression that matches the whole key, such as /cache/.* for the keys below /cache/.";

/// For a new object, and for one that had no `ignore`. One rule cannot also cover [`added_patterns_are_no_globs`]: the apiserver
/// knows no size of `oldSelf.value()`, and so assumes an unlimited cost for a search in it.
pub(crate) fn first_patterns_are_no_globs() -> Rule {
    Rule::new(format!("oldSelf.hasValue() || self.all(pattern, !{IS_GLOB})"))
        .optional_old_self(true)
        .message(GLOB_MESSAGE)
}

/// Stored patterns pass, also when the status is written or other patterns change.
pub(crate) fn added_patterns_are_no_globs() -> Rule {
    Rule::new(format!("self.all(pattern, pattern in oldSelf || !{IS_GLOB})")).message(GLOB_MESSAGE)
}

pub(crate) fn endpoints_are_there() -> Rule {
    Rule::new("self.size() > 0").message(
        "external.endpoints is empty, so the agent cannot connect. Use the client URLs of all members, such as \
         https://etcd-0.north.example:2379.",
    )
}

pub(crate) fn endpoints_are_urls() -> Rule {
    rule_with_message_expression(
        "self.all(endpoint, endpoint.matches('^https?://([a-zA-Z0-9._-]+|\\\\[[0-9a-fA-F:.]+\\\\]):[0-9]{1,5}$'))"
            .to_owned(),
        "'external.endpoints must be URLs with a port and without a path, and one of ' + self.join(', ') + ' is \
         not. Use URLs such as https://etcd-0.north.example:2379.'",
    )
}

pub(crate) fn endpoints_are_alike() -> Rule {
    Rule::new(
        "self.all(endpoint, endpoint.startsWith('https://')) || self.all(endpoint, !endpoint.startsWith('https://'))",
    )
    .message(
        "external.endpoints mix http and https, but a cluster has only one of them. Use https for all endpoints, or \
         http.",
    )
}

pub(crate) fn external_has_certificates() -> Rule {
    Rule::new(
        "has(self.tlsSecretRef) || self.endpoints.size() == 0 || !self.endpoints.all(endpoint, \
         endpoint.startsWith('https://'))",
    )
    .message(
        "external.endpoints of https need external.tlsSecretRef, because no CA is trusted by default. Use a \
         Secret with ca.crt, and with tls.crt and tls.key if clients need a certificate.",
    )
}

pub(crate) fn external_uses_its_certificates() -> Rule {
    Rule::new(
        "!has(self.tlsSecretRef) || self.endpoints.size() == 0 || !self.endpoints.all(endpoint, \
         endpoint.startsWith('http://'))",
    )
    .message("external.tlsSecretRef is only used with https, and ignored with http. Use https, or remove it.")
}

/// An agent beside an `external` site would copy and observe at the wrong times, and be lost with the wrong site.
pub(crate) fn agent_is_at_a_site() -> Rule {
    Rule::new(
        "!has(self.agent) || !has(self.agent.site) || self.sites.exists(site, site.name == self.agent.site && \
         (has(site.clusterRef) || self.sites.all(other, !has(other.clusterRef))))",
    )
    .message("agent.site must name the site of this Kubernetes cluster. Use the name of the site with clusterRef.")
}

pub(crate) fn pair_is_not_stopped() -> Rule {
    Rule::new("!has(self.agent) || !has(self.agent.site) || !has(self.state) || self.state != 'Stopped'").message(
        "state Stopped cannot be used with agent.site: without an agent, applications here would not learn of a switch. \
         Use Paused.",
    )
}

pub(crate) fn gives_up_the_other_site() -> Rule {
    Rule::new(
        "!has(self.givesUp) || (self.givesUp.site != self.active && self.sites.exists(site, site.name == self.givesUp.site))",
    )
    .message(
        "givesUp.site must name the lost site, and active the other one. Use both as status.failover says; or remove givesUp \
         to switch back to a site that has returned.",
    )
}

pub(crate) fn fence_uses_its_roles() -> Rule {
    Rule::new("self.mode != 'Manual' || (!has(self.roles) && !has(self.root))").message(
        "fence.roles and fence.root are only used in mode Roles: mode Manual does not keep writers out. Use mode Roles, \
         or remove them.",
    )
}

/// A fence revokes permissions at the old site, and grants them again at the new one. The operator checks a `clusterRef`, because a
/// rule can read neither the object's own namespace nor the EtcdCluster.
pub(crate) fn fence_reaches_both_sites() -> Rule {
    Rule::new(
        "!has(self.fence) || self.fence.mode != 'Roles' || self.sites.size() != 2 || self.sites.all(site, \
         !has(site.external) || has(site.external.tlsSecretRef) || has(site.external.authSecretRef) || \
         (has(self.fence.root) && self.fence.root.exists(root, root.site == site.name)))",
    )
    .message(
        "fence.root must have one entry for each site that is external and has no Secret: roles are changed as root at \
         both sites. Use an entry with authSecretRef.",
    )
}

pub(crate) fn roots_are_of_sites() -> Rule {
    rule_with_message_expression(
        "!has(self.fence) || self.fence.mode != 'Roles' || !has(self.fence.root) || self.sites.size() != 2 || \
         self.fence.root.all(root, self.sites.exists(site, site.name == root.site))"
            .to_owned(),
        &format!("'fence.root has a site that is no name in sites. Use ' + {EITHER_SITE} + '.'"),
    )
}

pub(crate) fn root_has_a_secret() -> Rule {
    Rule::new("has(self.tlsSecretRef) || has(self.authSecretRef)").message(
        "fence.root needs a Secret of etcd's user root in each entry. Use tlsSecretRef or authSecretRef.",
    )
}
