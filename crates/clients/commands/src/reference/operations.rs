//! The operations of AWS's protocols.

use std::collections::BTreeSet;

use strongroom_policy::required_actions;

use super::{code_list, section};

const INTRODUCTION: &str = "\
# AWS operations

[Clients of AWS](../applications/aws-settings.md) can call these operations. Their parameters are those of AWS's API reference, with
[a few differences](aws-differences.md). The [S3 gateway](../integrations/s3-gateway.md) has its own page.
Some requests need a [second action](access-rules.md#second-actions), for example to create a key with tags.";

pub(super) fn page() -> Vec<String> {
    let mut lines = vec![INTRODUCTION.to_owned(), section("KMS", &["operation", "needs"])];
    let names: BTreeSet<_> =
        strongroom_aws::AwsKmsOperation::all().map(strongroom_aws::AwsKmsOperation::name).collect();
    for name in names {
        let needs = match strongroom_operations::Operation::from_name(name) {
            Some(operation) => {
                code_list(required_actions(operation).iter().map(|action| action.name()))
            }
            None => "**not supported**".to_owned(),
        };
        lines.push(format!("| `{name}` | {needs} |"));
    }

    let sts = include_str!("../../../../formats/aws/src/sts.rs");
    let iam = include_str!("../../../../server/adapters/src/aws/iam.rs");
    for (service, names) in
        [("STS", match_arms(sts, "GetCallerIdentity")), ("IAM", match_arms(iam, "CreateUser"))]
    {
        lines.push(format!("\n## {service}\n"));
        lines.extend(names.iter().map(|name| format!("- `{name}`")));
    }
    lines
}

/// The names in the patterns of the `match` whose first arm is `first`.
fn match_arms<'a>(source: &'a str, first: &str) -> BTreeSet<&'a str> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let first = format!("\"{first}\" =>");
    let mut lines = source.lines().skip_while(|line| !line.contains(&first)).peekable();
    let depth = indent(lines.peek().expect("the first arm exists"));
    lines
        .take_while(|line| indent(line) >= depth)
        .filter(|line| indent(line) == depth)
        .flat_map(|line| line.split("=>").next().unwrap().split('"').skip(1).step_by(2))
        .collect()
}
