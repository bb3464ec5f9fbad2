//! Formats the effective access as CSV, with one row for each access path.

use crate::{
    csv,
    effective_access::{credential_problem, describe_path, name_of},
    key_users::allowed_principals,
    v1::*,
};

/// The columns. Scripts read them by position, so new ones go to the end.
pub const COLUMNS: [&str; 11] = [
    "key_id",
    "key_aliases",
    "principal",
    "principal_id",
    "actions",
    "step",
    "source",
    "conditions",
    "path",
    "credential_problem",
    "assumed_by",
];

/// Formats the pages of one review.
#[derive(Default)]
pub struct AccessReviewCsv {
    /// The last principal so far. It can continue on the next page.
    last_principal: Option<Entity>,
}

impl AccessReviewCsv {
    /// Returns the lines for a principal's part of a page.
    pub fn lines(&mut self, principal: &PrincipalAccess) -> String {
        let is_continued = self.last_principal == principal.entity;
        self.last_principal.clone_from(&principal.entity);
        let name = name_of(principal);
        let id = principal.entity.as_ref().map_or("", |entity| entity.id.as_str());
        let problem = credential_problem(principal);
        let assumed_by = Vec::from_iter(allowed_principals(&principal.trust_policy)).join(", ");

        let mut lines = String::new();
        if principal.is_administrator && !is_continued {
            let row: [&str; COLUMNS.len()] = [
                "*",
                "",
                &name,
                id,
                "*",
                "any",
                "fixed role administrator",
                "",
                "as an administrator, who can give any access to anybody",
                problem.unwrap_or_default(),
                "",
            ];
            lines += &csv::line(row);
        }
        for path in &principal.paths {
            let of_path = path.lacks_credential.then_some("has no credential that works for this");
            let step = format!("{} {}", path.step, path.step_target);
            let row: [&str; COLUMNS.len()] = [
                &path.key_id,
                &path.key_aliases.join(" "),
                &name,
                id,
                &path.actions.join(" "),
                step.trim_end(),
                &source_of(path),
                &path.conditions.join(", "),
                &describe_path(path),
                problem.or(of_path).unwrap_or_default(),
                &assumed_by,
            ];
            lines += &csv::line(row);
        }
        lines
    }
}

/// Returns the last line of a review that leaves something out.
#[must_use]
pub fn incomplete_line(unchecked: &str) -> String {
    csv::line([format!("INCOMPLETE: not checked: {unchecked}")])
}

/// Names what allows a path's actions, or its step if it has one.
fn source_of(path: &AccessPath) -> String {
    let kind = match path.source() {
        AccessSource::FixedRole => "fixed role",
        AccessSource::Policy | AccessSource::InlinePolicy => "policy",
        AccessSource::ResourcePolicy if path.step_target.is_empty() => "key policy",
        AccessSource::ResourcePolicy => "trust policy",
        AccessSource::Grant => "grant",
        AccessSource::Unspecified => "",
    };
    format!("{kind} {}", path.source_name).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_administrator_has_one_row_however_many_pages_it_takes() {
        let arn = "arn:aws:iam::000000000000:user/@root".to_owned();
        let principal = PrincipalAccess {
            entity: Some(Entity { arn, ..<_>::default() }),
            is_administrator: true,
            paths: vec![AccessPath { key_id: "id".to_owned(), ..<_>::default() }],
            ..<_>::default()
        };
        let mut review = AccessReviewCsv::default();
        let text = review.lines(&principal) + &review.lines(&principal);
        let starts = text.lines().map(|line| Vec::from_iter(line.split(',').take(3)).join(" "));
        let (all, one) = (r#""*" "" "'@root""#, r#""id" "" "'@root""#);
        assert_eq!(Vec::from_iter(starts), [all, one, one]);
    }
}
