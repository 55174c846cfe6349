//! What each person owns and knows, and the check of every sign-in against it.

use std::collections::BTreeMap;

use orama_tests::{Reply, Rng};
use serde_json::Value;

use crate::accounts::app::App;

pub const PEOPLE: usize = 3;
/// How many of a person's sessions are remembered.
const SESSIONS_MAX: usize = 6;
const WORK_DOMAIN: &str = "work.example";
const PRIVATE_DOMAIN: &str = "home.example";

/// A row of the table `people`.
#[derive(Clone)]
pub struct Account {
    pub subject: String,
    /// `None` after a provider has taken the address away.
    pub email: Option<String>,
    pub password: Option<String>,
}

impl Account {
    fn has_private_address(&self) -> bool {
        let email = self.email.as_deref();
        email.is_some_and(|email| email.ends_with(PRIVATE_DOMAIN))
    }
}

/// The providers that open an account. Replacing `people` does not change them.
#[derive(Default)]
pub struct Links {
    pub github: bool,
    pub google: bool,
    /// Whether the account's address follows the Google user.
    pub follows_google: bool,
}

pub struct Session {
    pub login: Value,
    pub is_revoked: bool,
}

#[derive(Default)]
pub struct Person {
    /// The current address at Google Workspace.
    pub work_address: String,
    pub account: Option<Account>,
    pub links: Links,
    pub sessions: Vec<Session>,
}

impl Person {
    pub fn revoke_sessions(&mut self) {
        for session in &mut self.sessions {
            session.is_revoked = true;
        }
    }

    pub fn lose_account(&mut self) {
        self.account = None;
        self.links = Links::default();
        self.revoke_sessions();
    }
}

pub struct World<'a> {
    pub app: &'a App,
    pub rng: Rng,
    pub people: [Person; PEOPLE],
    /// The owner of every subject that was ever issued.
    owners: BTreeMap<String, usize>,
    freed_addresses: Vec<String>,
    exported: Option<[Option<Account>; PEOPLE]>,
    names: u32,
}

impl<'a> World<'a> {
    pub fn new(app: &'a App, rng: Rng) -> Self {
        let people = std::array::from_fn(|who| Person {
            work_address: format!("person{who}@{WORK_DOMAIN}"),
            ..Person::default()
        });
        Self {
            app,
            rng,
            people,
            owners: BTreeMap::new(),
            freed_addresses: Vec::new(),
            exported: None,
            names: 0,
        }
    }

    /// A text that has not been used yet, and is long enough for a password.
    pub fn new_name(&mut self) -> String {
        self.names += 1;
        format!("name{:06}", self.names)
    }

    pub fn new_private_address(&mut self) -> String {
        format!("{}@{PRIVATE_DOMAIN}", self.new_name())
    }

    pub fn account(&mut self, who: usize) -> &mut Account {
        self.people[who].account.as_mut().expect("an account")
    }

    pub fn holder_of(&self, email: &str) -> Option<usize> {
        self.people.iter().position(|person| {
            let account = person.account.as_ref();
            account.is_some_and(|account| account.email.as_deref() == Some(email))
        })
    }

    /// Checks that a sign-in has opened the person's own account, or a new one if they have none. Returns its tokens.
    pub async fn signed_in(&mut self, who: usize, reply: Reply) -> Value {
        let login = reply.expect(200).json();
        let subject = self.app.subject(&login).await;
        let person = &mut self.people[who];
        if let Some(account) = &person.account {
            let owner = self.owners.get(&subject);
            assert_eq!(subject, account.subject, "it belongs to {owner:?}");
        } else {
            let earlier_owner = self.owners.insert(subject.clone(), who);
            assert_eq!(earlier_owner, None, "{subject} was issued again");
            person.account = Some(Account {
                subject,
                email: None,
                password: None,
            });
        }
        if person.sessions.len() >= SESSIONS_MAX {
            person.sessions.remove(0);
        }
        person.sessions.push(Session {
            login: login.clone(),
            is_revoked: false,
        });
        login
    }

    pub fn rename(&mut self, who: usize) {
        let address = format!("{}@{WORK_DOMAIN}", self.new_name());
        let old = std::mem::replace(&mut self.people[who].work_address, address);
        self.freed_addresses.push(old);
    }

    /// Gives the person the address that was freed last.
    pub fn take_freed_address(&mut self, who: usize) {
        if let Some(freed) = self.freed_addresses.last_mut() {
            std::mem::swap(freed, &mut self.people[who].work_address);
        }
    }

    pub fn note_export(&mut self) {
        let accounts = self.people.each_ref().map(|person| person.account.clone());
        self.exported = Some(accounts);
    }

    /// Notes that Google no longer sets the account's address. An export that relies on it can no longer be restored.
    pub fn stop_following_google(&mut self, who: usize) {
        self.people[who].links.follows_google = false;
        self.exported.take_if(|accounts| {
            let account = accounts[who].as_ref();
            account.is_some_and(|account| !account.has_private_address())
        });
    }

    /// Returns the accounts to their state at the last export. Returns false if there is none.
    pub fn restore_export(&mut self) -> bool {
        let Some(exported) = self.exported.clone() else {
            return false;
        };
        for (person, account) in self.people.iter_mut().zip(exported) {
            let current = person.account.as_ref().map(|account| &account.subject);
            if current != account.as_ref().map(|account| &account.subject) {
                person.lose_account();
            }
            person.account = account;
        }
        true
    }
}
