//! Reads the journal of changes. Each property's current value comes from its row, not from later
//! entries.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use strongroom_audit::Operation;
use strongroom_base::{AttemptId, CertificateId, KeyId, NodeId, PrincipalId, UnixMillis};
use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_store_proto::store::{JournalDifference, JournalPart, JournalRow, PlainName};

use super::{JournalEntryId, PersonTag, entry::related_objects, properties::PropertySet};
use crate::{
    AuthenticatedCaller, DecisionContext, DesiredMemberList, FEEDS_MAX, FieldProblem, FoundRow,
    KeyReadScope, ListRows, PresentedCredentials, Principal, PrincipalReference, ReadError,
    ReadOutcome, ReadSet, Refusal, RowId, RowTable, TokenById, TypedRow,
    access::{
        identity_providers::provider_subject_id,
        policies::versions::version_rows,
        rights::{AccessRequest, AccessTarget, require_no_denial},
    },
    authenticate,
    decision::{DecisionReader, or_return},
    keys::key_policies::default_key_policy_text,
    resolve_principals,
    rows::{journal_id::object_bits, object_of, parse_principal_object, principal_object},
    search_names::{
        CallerDetail, CallerName, KeyName, KeySelection, SearchedKeys, is_known_credential,
        is_known_object,
    },
};

/// Selects the journal entries that a caller wants to read.
#[derive(Clone, Default)]
pub struct ChangeFilter {
    /// Selects entries from this time on.
    pub from: UnixMillis,
    /// Selects entries by their author: a user, role, `PROVIDER#SUBJECT`, credential id, subject or
    /// session name.
    pub by: Option<String>,
    /// Selects entries about this key.
    pub key: Option<KeyName>,
    /// Selects entries about this object, such as `user/ann`.
    pub object: Option<String>,
}

/// A journal entry as readers see it. Not `Debug`, to keep names out of traces.
pub struct ChangeView {
    /// The stored entry, without its differences.
    pub row: JournalRow,
    /// The attempt id of the corresponding audit event.
    pub attempt: Option<AttemptId>,
    /// The display name of the user, session or certificate that made the request.
    pub caller: String,
    /// The user or `PROVIDER#SUBJECT` behind the request.
    pub person: Option<String>,
    /// The properties that changed.
    pub differences: Vec<DifferenceView>,
}

/// One changed property in a journal entry, with its old, new and current value.
pub struct DifferenceView {
    /// The object that has the property, such as `user/ann`.
    pub object: String,
    /// The object's row, if it is a user or role.
    pub principal: Option<FoundRow<Principal>>,
    /// The property with its values before and after the change.
    pub stored: JournalDifference,
    /// The property's current value.
    pub current_value: Option<String>,
    /// Whether the current value is unknown, because the cluster does not store the object.
    pub is_current_value_unknown: bool,
}

/// Filters and decodes journal entries for one page of a response.
pub struct JournalReader<'a> {
    /// The state from which journal entries and the current values of their properties are read.
    ctx: &'a DecisionContext<'a>,
    /// The time, author and object by which the caller selects journal entries.
    filter: ChangeFilter,
    /// The users, roles or subjects that `filter.by` names.
    authors: BTreeSet<PrincipalId>,
    /// What else `filter.by` says about the author, such as the name of its session.
    author_detail: Option<CallerDetail>,
    /// The names in the filter of which the state knows nothing.
    unconfirmed_names: Vec<String>,
    /// The authors' tags, if all authors are persons. They allow filtering by row id alone.
    tags: Option<BTreeSet<PersonTag>>,
    /// The stored names of the requested objects, each with its Bloom filter bits. `None` selects
    /// all objects.
    objects: Option<BTreeMap<String, u64>>,
    /// Whether the caller may read all changes, or only those of one key.
    scope: KeyReadScope,
    /// A cache of current properties, keyed by table, plain record and row id.
    current_properties: BTreeMap<(u32, i32, Vec<u8>), PropertySet>,
}

impl<'a> JournalReader<'a> {
    /// Creates a reader without a filter or access check, for share holders who have opened a
    /// backup.
    #[must_use]
    pub fn unrestricted(ctx: &'a DecisionContext<'a>) -> Self {
        Self {
            ctx,
            filter: ChangeFilter::default(),
            authors: BTreeSet::new(),
            author_detail: None,
            unconfirmed_names: Vec::new(),
            tags: None,
            objects: None,
            scope: KeyReadScope::All,
            current_properties: BTreeMap::new(),
        }
    }

    /// Creates a reader for a caller, after checking that the caller may read what `filter`
    /// selects.
    pub fn new(
        ctx: &'a DecisionContext<'a>,
        caller: &AuthenticatedCaller,
        filter: &ChangeFilter,
        list_rows: ListRows<'_>,
    ) -> ReadOutcome<Self> {
        let selection = KeySelection { names: filter.key.iter().cloned().collect(), tag: None };
        let (scope, keys) =
            or_return!(selection.resolve(ctx, caller, Operation::ListChanges, list_rows)?);
        let mut reader = Self { scope, filter: filter.clone(), ..Self::unrestricted(ctx) };
        // A policy written before the journal existed could hide this information only by denying
        // the audit events, so that denial applies here too.
        if reader.scope == KeyReadScope::All {
            let access =
                AccessRequest::new(Operation::ListChanges, strongroom_policy::Action::ListEvents);
            or_return!(require_no_denial(
                &mut DecisionReader::for_caller(ctx, caller),
                caller,
                access,
                AccessTarget::Account
            )?);
        }
        let objects = or_return!(reader.named_objects(&keys)?);
        let with_bits = |object: String| (object.clone(), object_bits(ctx.index, &object));
        reader.objects = objects.map(|all| all.into_iter().map(with_bits).collect());
        reader.unconfirmed_names.extend(keys.unconfirmed.iter().map(ToString::to_string));
        if let Some(object) = &filter.object
            && !is_known_object(ctx, object)?
        {
            reader.unconfirmed_names.push(object.clone());
        }
        if let Some(by) = &filter.by {
            or_return!(reader.select_authors(caller, by)?);
        }
        Ok(Ok(reader))
    }

    /// Returns the names in the filter of which the state knows nothing.
    #[must_use]
    pub fn unconfirmed_names(&self) -> &[String] {
        &self.unconfirmed_names
    }

    /// Resolves `by`, the name of the author whose changes are wanted.
    fn select_authors(&mut self, caller: &AuthenticatedCaller, by: &str) -> ReadOutcome<()> {
        let mut name = or_return!(CallerName::parse("principal", by));
        // The journal prints only users without a prefix, and `changes undo` must not add the
        // changes of a role to those of the user with its name.
        if let CallerName::Bare(bare) = &name {
            let reference = PrincipalReference::Name(bare.clone());
            if !resolve_principals(self.ctx, &reference)?.is_empty() {
                name = CallerName::Principal { reference, session: None };
            }
        }
        let found = name.resolve(self.ctx, caller, self.scope)?;
        self.authors = found.principals.unwrap_or_default();
        self.author_detail = found.detail;
        let are_persons = match &name {
            CallerName::Other(CallerDetail::Subject { provider, subject }) => {
                self.authors = [provider_subject_id(provider, subject)].into();
                true
            }
            CallerName::Principal { reference, .. } => {
                matches!(reference, PrincipalReference::Name(_))
            }
            CallerName::Bare(_) | CallerName::Other(_) => false,
        };
        if are_persons && !self.authors.is_empty() {
            let tag = |id: &PrincipalId| PersonTag::for_person(self.ctx.index, Some(*id));
            self.tags = Some(self.authors.iter().map(tag).collect());
        }
        let is_confirmed = found.is_confirmed
            || (self.scope == KeyReadScope::All && is_known_credential(self.ctx, by)?);
        if !is_confirmed {
            self.unconfirmed_names.push(by.to_owned());
        }
        Ok(Ok(()))
    }

    /// Resolves the filter's `keys` or object to the names under which the journal stores them. `None`
    /// selects all objects.
    fn named_objects(&self, keys: &SearchedKeys) -> ReadOutcome<Option<Vec<String>>> {
        let invalid = |form| Refusal::invalid("object", FieldProblem::Malformed(form));
        let of_key = |id: &KeyId| [ObjectKind::Key.object(id), ObjectKind::Kmip.object(id)];
        Ok(Ok(Some(match (&self.filter.key, &self.filter.object, self.scope) {
            (None, None, _) => return Ok(Ok(None)),
            (Some(_), Some(_), _) => return Ok(Err(invalid("empty if a key is given"))),
            (_, _, KeyReadScope::Only(_)) => {
                keys.ids.iter().map(|id| ObjectKind::Key.object(id)).collect()
            }
            (Some(_), None, _) => keys.ids.iter().flat_map(of_key).collect(),
            (None, Some(object), _) => match ObjectKind::split(object) {
                None => {
                    return Ok(Err(invalid(
                        "like key/ID, user/NAME, role/NAME, policy/NAME or cluster",
                    )));
                }
                Some((ObjectKind::User | ObjectKind::Role, _)) => {
                    let name = or_return!(PrincipalReference::parse("object", object));
                    let ids = resolve_principals(self.ctx, &name)?;
                    if ids.is_empty() {
                        return Ok(Err(Refusal::PrincipalNotFound));
                    }
                    ids.into_iter().map(principal_object).collect()
                }
                Some(_) => vec![object.clone()],
            },
        })))
    }

    /// Returns whether the entry with this id might match the filter, and so is worth decrypting.
    #[must_use]
    pub fn may_match(&self, id: JournalEntryId) -> bool {
        id.time >= self.filter.from
            && self.tags.as_ref().is_none_or(|tags| tags.contains(&id.person))
            && self
                .objects
                .as_ref()
                .is_none_or(|all| all.values().any(|bits| id.object_filter & bits == *bits))
    }

    /// Returns whether the filter's author may have made a journal entry. True if the filter names
    /// no author.
    fn is_by_author(&self, row: &JournalRow) -> bool {
        let Some(by) = &self.filter.by else { return true };
        let is_named = |id: &[u8]| self.authors.iter().any(|author| author.as_bytes() == id);
        let subject = row.subject.split_once('#').map(|(_, subject)| subject);
        let has_detail = match &self.author_detail {
            None | Some(CallerDetail::Subject { .. }) => is_named(&row.principal_id),
            Some(CallerDetail::Session(name)) => {
                is_named(&row.principal_id) && *name == row.session_name
            }
            Some(CallerDetail::Cluster) => {
                row.principal_id.is_empty() && row.certificate_name.is_empty()
            }
            Some(CallerDetail::NoPrincipal) => row.principal_id.is_empty(),
            Some(CallerDetail::CertificateName(name)) => {
                !name.is_empty() && *name == row.certificate_name
            }
            Some(CallerDetail::Certificate(id)) => row.certificate_id == Some(id.0),
            Some(CallerDetail::AnyName(name)) => {
                [&row.session_name, &row.certificate_name].contains(&name) || subject == Some(by)
            }
        };
        has_detail
            || is_named(&row.person_id)
            || row.credential.eq_ignore_ascii_case(by)
            || row.certificate_id.is_some_and(|id| by.parse().ok() == Some(CertificateId(id)))
            // A counter row names only the first of the person's credentials and roles, so it may
            // match.
            || (row.counted > 0 && self.tags.is_none())
    }

    /// Reads the journal entry in a row. Returns `None` if it does not exist or does not match the
    /// filter.
    pub fn view(&mut self, id: &RowId) -> Result<Option<ChangeView>, ReadError> {
        let Some(entry) =
            ReadSet::default().find::<crate::rows::JournalEntry>(self.ctx.rows, *id)?
        else {
            return Ok(None);
        };
        let mut row = entry.0.clone();
        if !self.is_by_author(&row) || (row.time_ms < self.filter.from.0 && row.counted == 0) {
            return Ok(None);
        }
        let mut differences = Vec::new();
        for part in std::mem::take(&mut row.parts) {
            self.add_differences(&part, &mut differences)?;
        }
        if differences.is_empty() && row.omitted + row.counted == 0 {
            return Ok(None);
        }
        let mut view = self.build_change_view(row, differences)?;
        // The omitted changes may concern other keys, so hide who made them.
        if view.differences.is_empty() && self.scope != KeyReadScope::All {
            let JournalRow { time_ms, omitted, counted, .. } = view.row;
            let row = JournalRow { time_ms, omitted, counted, ..<_>::default() };
            view = ChangeView { row, caller: "somebody".to_owned(), person: None, ..view };
        }
        Ok(Some(view))
    }

    /// Reads a user or role, even a deleted one, to show its name in a journal entry.
    fn find_principal(
        &self,
        id: Option<PrincipalId>,
    ) -> Result<Option<FoundRow<Principal>>, ReadError> {
        id.map_or(Ok(None), |id| ReadSet::default().find(self.ctx.rows, RowId::principal(id)))
    }

    /// Builds a journal entry for display, with the names of the caller and the person who made the
    /// change.
    fn build_change_view(
        &self,
        row: JournalRow,
        differences: Vec<DifferenceView>,
    ) -> Result<ChangeView, ReadError> {
        let name = |id: &[u8]| {
            Ok(self
                .find_principal(PrincipalId::from_slice(id).ok())?
                .map(|found| found.name.clone()))
        };
        let (caller, person) = match name(&row.principal_id)? {
            Some(user) if row.session_name.is_empty() => (user.clone(), Some(user)),
            Some(role) => {
                let subject = Some(row.subject.clone()).filter(|subject| !subject.is_empty());
                (format!("role/{role}/{}", row.session_name), subject.or(name(&row.person_id)?))
            }
            None if row.certificate_name.is_empty() => ("the cluster".to_owned(), None),
            None => (format!("certificate/{}", row.certificate_name), None),
        };
        Ok(ChangeView {
            attempt: AttemptId::from_slice(&row.attempt_id).ok(),
            row,
            caller,
            person,
            differences,
        })
    }

    /// Appends the differences in `part` that match the filter to `views`, each with its property's
    /// current value.
    fn add_differences(
        &mut self,
        part: &JournalPart,
        views: &mut Vec<DifferenceView>,
    ) -> Result<(), ReadError> {
        let object = object_of(part);
        let principal = self.find_principal(parse_principal_object(&object))?;
        for stored in &part.differences {
            let is_wanted =
                |object: &String| self.objects.as_ref().is_none_or(|all| all.contains_key(object));
            if !is_wanted(&object) && !related_objects(stored).iter().any(is_wanted) {
                continue;
            }
            let properties = match self.current_properties.entry((
                part.table,
                part.plain,
                part.row_id.clone(),
            )) {
                Entry::Occupied(cached) => cached.into_mut(),
                Entry::Vacant(free) => {
                    free.insert(read_current_properties(self.ctx, part, &object)?)
                }
            };
            let property = JournalProperty::from_number(stored.property);
            let value = property.and_then(|property| {
                properties.values.get(&(object.clone(), property, stored.item.clone()))
            });
            let mut view = DifferenceView {
                object: principal
                    .as_ref()
                    .map_or_else(|| object.clone(), |it| format!("{}/{}", it.kind.name(), it.name)),
                principal: principal.clone(),
                stored: stored.clone(),
                // A hidden value is shown as set, because nobody can tell whether it equals the
                // earlier one.
                current_value: value.map(|value| value.text_or("(set)")),
                is_current_value_unknown: part.table == 0 && part.plain == 0,
            };
            self.complete_and_redact(property, &mut view);
            views.push(view);
        }
        Ok(())
    }

    /// Completes a difference with information from other rows, and hides what the reader may not
    /// see.
    fn complete_and_redact(&self, property: Option<JournalProperty>, view: &mut DifferenceView) {
        let values = [&mut view.stored.before, &mut view.stored.after, &mut view.current_value];
        match (property, self.scope) {
            (Some(JournalProperty::AliasTarget), KeyReadScope::Only(permitted_key)) => {
                for other in
                    values.into_iter().flatten().filter(|key| **key != permitted_key.to_string())
                {
                    "(another key)".clone_into(other);
                }
            }
            (Some(JournalProperty::KeyPolicy), _) => {
                let unknown = [view.stored.before_unknown, view.stored.after_unknown, false];
                for (value, _) in
                    values.into_iter().zip(unknown).filter(|(_, is_unknown)| !is_unknown)
                {
                    value.get_or_insert_with(|| default_key_policy_text(self.ctx.cluster));
                }
            }
            (Some(JournalProperty::Exists), _)
                if view.principal.as_ref().is_some_and(|user| user.locked && !user.deleted) =>
            {
                view.current_value = Some(JournalProperty::LOCKED_OUT.to_owned());
            }
            _ => {}
        }
    }
}

/// Reads the current properties of the row or plain record that a journal part is about.
fn read_current_properties(
    ctx: &DecisionContext<'_>,
    part: &JournalPart,
    object: &str,
) -> Result<PropertySet, ReadError> {
    let (Some(table), Ok(id)) =
        (RowTable::from_number(part.table), RowId::from_slice(&part.row_id))
    else {
        let Some(name) = PlainName::try_from(part.plain).ok().filter(|_| part.plain != 0) else {
            return Ok(PropertySet::default());
        };
        let bytes = ctx.rows.read_plain_record(name)?.map(|(_, bytes)| bytes);
        return PropertySet::from_plain_record(ctx.cluster, name, bytes.as_deref())
            .map_err(|error| ReadError::undecodable(RowTable::Journal, error));
    };
    let name = object.split_once('/').map_or("", |(_, name)| name);
    let ids = match table {
        RowTable::Tokens => {
            Vec::from_iter(ReadSet::default().find::<TokenById>(ctx.rows, id)?.map(|found| found.0))
        }
        // Feeds and policy versions can be in any of a fixed set of rows.
        RowTable::AuditFeeds => {
            (0..=FEEDS_MAX).filter_map(|slot| RowId::from_slice(&[slot]).ok()).collect()
        }
        RowTable::PolicyVersions => version_rows(ctx, name),
        _ => vec![id],
    };
    let mut properties = PropertySet::default();
    for id in ids {
        if let Some(decrypted) = ctx.rows.read(table, &id)?
            && !is_permanently_invalid(ctx, id, &decrypted.row, name)?
        {
            properties
                .values
                .extend(PropertySet::from_row(ctx.cluster, &decrypted.row, object).values);
        }
    }
    Ok(properties)
}

/// Returns whether a row is still stored but can never take effect again, such as a revoked token.
fn is_permanently_invalid(
    ctx: &DecisionContext<'_>,
    id: RowId,
    row: &TypedRow,
    name: &str,
) -> Result<bool, ReadError> {
    Ok(match row {
        TypedRow::Token(_) => authenticate(ctx, PresentedCredentials::Token(id), None)?.is_err(),
        TypedRow::AccessKey(key) => !DecisionReader::for_cluster(ctx)
            .must_find::<Principal>(RowId::principal(key.principal))?
            .accepts_credential(key.lock_out_count),
        TypedRow::PendingChange(change) => change.expires <= ctx.latest_time(),
        TypedRow::Invitation(invitation) if invitation.public_key.is_none() => {
            let members = ctx
                .rows
                .read_plain_record(PlainName::Members)?
                .and_then(|(_, bytes)| DesiredMemberList::decode(&bytes).ok());
            let node = name.parse().ok().and_then(|number| NodeId::new(number).ok());
            invitation.expires < ctx.latest_time()
                || members.zip(node).is_some_and(|(members, node)| !members.contains(node))
        }
        _ => false,
    })
}
