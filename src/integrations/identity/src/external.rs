//! What an identity provider reports: an identity, an error, or the steps of a test.

/// A person whom a provider has authenticated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExternalIdentity {
    /// The provider's identifier for the person, which stays the same if the person is renamed.
    pub subject: String,
    /// The user name.
    pub name: String,
    /// The display name; may be empty.
    pub full_name: String,
    /// The person's groups at the provider.
    pub groups: Vec<String>,
    /// Whether the provider states that it checked a second factor.
    pub has_second_factor: bool,
}

/// Why a provider did not authenticate somebody.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct IdentityError {
    /// What the person who is signing in may be shown.
    pub message: String,
    /// The cause and the remedy, for administrators. Contains no secret.
    pub detail: String,
    /// Whether the provider or its settings are at fault, so that other people cannot sign in either.
    pub is_provider_fault: bool,
}

impl IdentityError {
    /// Creates the error for a sign-in that was refused although the provider works.
    pub fn refused(message: impl Into<String>, detail: impl Into<String>) -> IdentityError {
        IdentityError { message: message.into(), detail: detail.into(), is_provider_fault: false }
    }

    /// Creates the error for a provider that is unreachable or misconfigured.
    pub fn unavailable(detail: impl Into<String>) -> IdentityError {
        let message = "The sign-in provider is unavailable. Try again later, or contact your administrator.";
        IdentityError { message: message.to_owned(), detail: detail.into(), is_provider_fault: true }
    }
}

/// One step of a provider's test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestStep {
    /// What was tested.
    pub name: String,
    /// Whether the step succeeded.
    pub is_ok: bool,
    /// What was found, or the cause of the failure and the remedy.
    pub detail: String,
}

impl TestStep {
    /// Creates a step that succeeded.
    pub fn passed(name: impl Into<String>, detail: impl Into<String>) -> TestStep {
        TestStep { name: name.into(), is_ok: true, detail: detail.into() }
    }

    /// Creates a step that failed.
    pub fn failed(name: impl Into<String>, detail: impl Into<String>) -> TestStep {
        TestStep { name: name.into(), is_ok: false, detail: detail.into() }
    }
}
