//! `strongroom key tag`, and the parser for tags in arguments.

use clap::Subcommand;
use serde::Serialize;
use strongroom_client::proto::{
    ListResourceTagsRequest, Tag, TagResourceRequest, UntagResourceRequest,
};

use crate::{
    connect::CommandSession, output::CellTone, progress::await_change, views, workflows::all_pages,
};

#[derive(Subcommand)]
pub(crate) enum TagCommand {
    /// Set tags of a key; an existing tag gets the new value
    #[command(after_help = "\
Example:
  strongroom key tag set 8a3f5c1e-2b7d-4e6f-9a0b-1c2d3e4f5a6b env=prod team=shop")]
    Set {
        /// Key id, alias, or ARN
        key_id: String,
        /// Tags to set
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = parse_tag)]
        tags: Vec<Tag>,
    },
    /// Remove tags from a key
    Remove {
        /// Key id, alias, or ARN
        key_id: String,
        /// Names of the tags
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// List the tags of a key
    List {
        /// Key id, alias, or ARN
        key_id: String,
    },
}

/// Parses a tag of the form `name=value`. The value may be empty, and may contain `=`.
pub(crate) fn parse_tag(text: &str) -> Result<Tag, String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => {
            Ok(Tag { tag_key: key.to_owned(), tag_value: value.to_owned() })
        }
        _ => Err("give a tag as name=value".to_owned()),
    }
}

/// Runs a subcommand of `strongroom key tag`, and then prints the key's tags.
pub(super) async fn run(command: TagCommand, session: &CommandSession) -> anyhow::Result<()> {
    let CommandSession { client, output, .. } = session;
    let key_id = match command {
        TagCommand::Set { key_id, tags } => {
            let request = TagResourceRequest { key_id: key_id.clone(), tags, ..Default::default() };
            await_change(*output, "tagging the key", client.tag_resource(request)).await?;
            key_id
        }
        TagCommand::Remove { key_id, names } => {
            let request = UntagResourceRequest { key_id: key_id.clone(), tag_keys: names };
            await_change(*output, "removing the tags", client.untag_resource(request)).await?;
            key_id
        }
        TagCommand::List { key_id } => key_id,
    };
    let request = ListResourceTagsRequest { key_id, ..<_>::default() };
    let tags = all_pages(session, "asking for the tags", request).await?;
    print_key_tags(session, &tags).await
}

async fn print_key_tags(session: &CommandSession, tags: &[Tag]) -> anyhow::Result<()> {
    /// The JSON output of `strongroom key tag`: all tags of a key.
    #[derive(Serialize)]
    struct TagListView<'a> {
        tags: Vec<views::KeyTagView<'a>>,
    }
    let output = session.output;
    if output.is_json() {
        let view = TagListView { tags: tags.iter().map(Into::into).collect() };
        return crate::removal::print_json(session, &view).await;
    }
    let mut table = output.table(["TAG", "VALUE"]);
    for tag in tags {
        table
            .add_row([&tag.tag_key, &tag.tag_value].map(|text| output.cell(text, CellTone::Plain)));
    }
    output.show(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_needs_its_name_and_its_sign() {
        assert!(parse_tag("env").is_err());
        assert!(parse_tag("=prod").is_err());
        let read = parse_tag("url=a=b").unwrap();
        assert_eq!((read.tag_key.as_str(), read.tag_value.as_str()), ("url", "a=b"));
    }
}
