//! Keeps log filters working that name a module as it was called in 0.1.2, before the agent and the commands were split into crates.

/// Each earlier target, with the target that its lines have now.
const MOVED_TARGETS: [(&str, &str); 6] = [
    ("odeon::commands", "odeon_commands::commands"),
    ("odeon_node::convention", "odeon_convention"),
    ("odeon_node::identity", "odeon_convention::identity"),
    ("odeon_node::reserve", "odeon_sys::reserve"),
    ("odeon_node::router", "odeon_router"),
    ("odeon_node::states", "odeon_store"),
];

/// Returns the agent's filter, which is `given` or else `RUST_LOG`.
pub(super) fn of_agent(given: Option<&str>) -> Option<String> {
    given.map(str::to_owned).or_else(|| std::env::var("RUST_LOG").ok()).as_deref().map(with_moved_targets)
}

/// Repeats each directive for the current targets that it used to match. The copies come first, because a later directive for the same
/// target overrides an earlier one.
fn with_moved_targets(filter: &str) -> String {
    let (mut broad, mut exact) = (Vec::new(), Vec::new());
    let may_have_moved = |directive: &&str| directive.starts_with("odeon_node") || directive.starts_with("odeon::");
    for directive in filter.split(',').map(str::trim).filter(may_have_moved) {
        let (target, level) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        for (earlier, current) in MOVED_TARGETS {
            match directive.strip_prefix(earlier) {
                Some(rest) => exact.push(format!("{current}{rest},")),
                None if earlier.starts_with(target) => broad.push(format!("{current}{level},")),
                None => {}
            }
        }
    }
    broad.concat() + &exact.concat() + filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_module_also_selects_its_crate() {
        let filter = "info,odeon_node::convention=debug,worker=warn";
        assert_eq!(with_moved_targets(filter), format!("odeon_convention=debug,{filter}"));
        assert!(with_moved_targets("odeon::commands::agent=off").starts_with("odeon_commands::commands::agent=off,"));
        assert_eq!(
            with_moved_targets("odeon_node::states::replica"),
            "odeon_store::replica,odeon_node::states::replica"
        );
    }

    #[test]
    fn the_whole_agent_includes_every_layer_unless_that_has_its_own_level() {
        let filter = with_moved_targets("odeon_node::router=off,odeon_node=debug");
        let position = |directive| filter.split(',').position(|found| found == directive).unwrap();
        assert!(position("odeon_store=debug") < position("odeon_node=debug"));
        assert!(position("odeon_router=debug") < position("odeon_router=off"));
    }

    #[test]
    fn other_filters_are_unchanged() {
        for filter in ["", "debug", "odeon=debug", "odeon_node::http=trace", "odeon_store=debug,poll=warn"] {
            assert_eq!(with_moved_targets(filter), filter);
        }
    }
}
