//! The vocabulary of the journal of changes: kinds of objects and their properties (ADR 0088).

macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($variant:ident $(= $number:literal)?: $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type {
            $(#[doc = concat!("`", $name, "`")] $variant $(= $number)?,)*
        }

        impl $type {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name used in responses and reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|known| known.name() == name)
            }
        }
    };
}

named! {
    /// The kind of an object in the journal of changes. Objects are identified as `KIND/NAME`,
    /// which is a stored format.
    ObjectKind {
        Alias: "alias",
        Approval: "approval",
        Bucket: "bucket",
        Certificate: "certificate",
        Cluster: "cluster",
        Feed: "feed",
        Group: "group",
        Key: "key",
        Kmip: "kmip",
        Node: "node",
        Person: "person",
        Policy: "policy",
        Provider: "provider",
        Role: "role",
        User: "user",
    }
}

impl ObjectKind {
    /// Returns the journal's identifier, `KIND/NAME`, for an object of this kind.
    pub fn object(self, name: impl std::fmt::Display) -> String {
        format!("{}/{name}", self.name())
    }

    /// Splits a `KIND/NAME` identifier into kind and name. Only the cluster has no name.
    #[must_use]
    pub fn split(object: &str) -> Option<(Self, &str)> {
        let (kind, name) = object.split_once('/').unwrap_or((object, ""));
        let kind = Self::from_name(kind)?;
        (name.is_empty() == (kind == Self::Cluster)).then_some((kind, name))
    }
}

named! {
    /// A property of an object whose changes the journal records. The numbers are a stored format.
    JournalProperty {
        Exists = 1: "exists",
        Description = 2: "description",
        Tag = 3: "tag",
        Settings = 4: "settings",
        Secret = 5: "secret",
        NameGeneration = 6: "generation of names",

        State = 10: "state",
        DeletionDate = 11: "deletion date",
        Rotation = 12: "days between rotations",
        CurrentVersion = 13: "current version",
        KeyVersion = 14: "material",
        ImportedMaterial = 15: "imported material",
        Region = 16: "region",
        Restoration = 17: "restored from",
        DigestRecording = 18: "recording of digests",
        AliasTarget = 19: "target",
        KeyPolicy = 20: "key policy",
        Grant = 21: "grant",
        KmipName = 22: "name",
        KmipAttributes = 23: "attributes",
        RetiredVersions = 24: "versions retired before",

        Token = 30: "token",
        AccessKey = 31: "access key",
        CertificateLogin = 32: "certificate login",
        LoginCertificate = 33: "login certificate",
        Revocations = 34: "revocations of",
        LockOut = 35: "lock-out",
        FixedRole = 36: "fixed role",
        DetachedRole = 37: "detached role",
        AttachedPolicy = 38: "policy",
        InlinePolicy = 39: "inline policy",
        Membership = 40: "group",
        Boundary = 41: "boundary",
        TrustPolicy = 42: "trust policy",
        LongestSession = 43: "longest session",
        Document = 44: "document",
        DefaultVersion = 45: "version in force",
        PolicyVersion = 46: "version",
        Thumbprints = 47: "thumbprints",
        Approver = 48: "approver",
        Revoked = 49: "revoked",
        BucketPolicy = 50: "bucket policy",

        ApprovalRule = 60: "hours for a second person",
        StrictPermissions = 61: "strict permissions",
        IamPermissions = 62: "IAM permissions",
        AuditRetention = 63: "audit retention",
        AuditArchive = 64: "audit archive",
        BackupSchedule = 65: "backup schedule",
        ContinuousBackup = 66: "continuous backup",
        CertificateAuthority = 67: "CA",
        Invitation = 68: "invitation",
        Shares = 69: "shares",
        Unsealer = 70: "unsealer",
        MaintenanceWindow = 71: "maintenance window",
        SealedAll = 72: "all nodes sealed",
        AcceptedRisk = 73: "accepted risk",
        HeldByMigration = 74: "held back by the migration",
    }
}

impl JournalProperty {
    /// The journal value of a lock-out, and the current value of [`JournalProperty::Exists`] for a
    /// locked-out user.
    pub const LOCKED_OUT: &str = "locked out";
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|candidate| *candidate as u32 == number)
    }
}
