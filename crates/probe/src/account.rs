//! `probe.account` in many versions, for testing schema changes. `probe account VERSION` runs one of them, and
//! `probe account VERSION CENTS` makes one payment to `ann` without an agent.
//!
//! In every version, the account `poison` panics at a payment, and a key that begins with `bad` is rejected.

use odeon::{FromKey, prelude::*};

#[data]
struct Owner(String);

impl FromKey for Owner {
    fn from_key(key: &str) -> odeon::Result<Self> {
        if key.starts_with("bad") { Err(Error::other("this is not a customer")) } else { Ok(Self(key.to_owned())) }
    }
}

#[message(reply = u64)]
struct Pay {
    cents: u64,
}

#[message(reply = u64)]
struct Balance;

/// Defines a version whose state is `cents` under the given name and type.
macro_rules! version {
    ($module:ident, [$($options:tt)*], $pay:ty => $amount:ident, { $(#[$attribute:meta])* $field:ident: $number:ty $(, $($more:tt)*)? }) => {
        mod $module {
            use super::*;

            #[data]
            #[derive(Default)]
            pub(super) struct Account {
                $(#[$attribute])* pub(super) $field: $number,
                $($($more)*)?
            }

            #[actor($($options)*, durable)]
            impl Account {
                fn start(_: Owner) -> Self {
                    Self::default()
                }

                fn pay(&mut self, pay: $pay, ctx: &mut Context<Self>) -> odeon::Result<u64> {
                    assert!(!ctx.name().is_some_and(|name| name.ends_with("poison")), "this account is poisoned");
                    self.$field += <$number>::try_from(pay.$amount).map_err(Error::other)?;
                    Ok(self.$field.into())
                }

                fn balance(&self, _: Balance) -> u64 {
                    self.$field.into()
                }
            }
        }
    };
}

#[message(name = "probe.Pay", reply = u64)]
struct PayAmount {
    amount: u64,
}

#[data]
#[derive(Default)]
enum Kind {
    #[default]
    Private,
}

#[data]
#[derive(Default)]
enum MoreKinds {
    #[default]
    Private,
    Business,
}

#[data]
#[derive(Default)]
struct City {
    city: String,
}

/// Defines a struct whose only field starts with this value.
macro_rules! starting_with {
    ($($name:ident: $type:ty = $value:expr;)*) => {$(
        #[data]
        struct $name {
            limits: $type,
        }

        impl Default for $name {
            fn default() -> Self {
                Self { limits: $value }
            }
        }
    )*};
}

starting_with! {
    Listed: Vec<u8> = vec![0, 0];
    Distinct: std::collections::BTreeSet<u8> = [].into();
    Positive: Vec<std::num::NonZeroU8> = Vec::new();
}

#[data]
#[derive(Default)]
struct Town {
    town: String,
}

#[data]
#[derive(Default)]
struct Address {
    city: String,
    street: String,
}

/// It fails for an amount that is not a multiple of 3.
impl From<first::Account> for thirds::Account {
    fn from(old: first::Account) -> Self {
        assert!(old.cents.is_multiple_of(3), "`cents` cannot be divided");
        Self { thirds: old.cents / 3 }
    }
}

impl From<first::Account> for omitting::Account {
    fn from(old: first::Account) -> Self {
        Self { euros: old.cents / 100, cents: old.cents, visits: 0 }
    }
}

impl From<first::Account> for euros::Account {
    fn from(old: first::Account) -> Self {
        Self { euros: old.cents / 100 }
    }
}

version!(first, ["probe.account"], Pay => cents, { cents: u32 });
version!(wide, ["probe.account"], Pay => cents, { cents: u64 });
version!(renamed, ["probe.account"], Pay => cents, { balance: u32 });
version!(declared, ["probe.account"], Pay => cents, { #[data(was = "cents")] balance: u32 });
version!(twice, ["probe.account"], Pay => cents, { #[data(was = "balance")] total: u32 });
version!(amount, ["probe.account"], PayAmount => amount, { cents: u32 });
version!(euros, ["probe.account", upgrade_from = first::Account], Pay => cents, { euros: u32 });
version!(kind, ["probe.account"], Pay => cents, { cents: u32, kind: Kind });
version!(more_kinds, ["probe.account"], Pay => cents, { cents: u32, kind: MoreKinds });
version!(notes, ["probe.account"], Pay => cents, { cents: u32, notes: Vec<String> });
version!(visits, ["probe.account"], Pay => cents, { cents: u32, visits: u32 });
version!(counted, ["probe.account"], Pay => cents, { cents: u32, notes: u32 });
version!(city, ["probe.account"], Pay => cents, { cents: u32, home: City });
version!(town, ["probe.account"], Pay => cents, { cents: u32, home: Town });
version!(address, ["probe.account"], Pay => cents, { cents: u32, home: Address });
version!(purging, ["probe.account", purge = "home.street"], Pay => cents, { cents: u32, home: City });
version!(thirds, ["probe.account", upgrade_from = first::Account], Pay => cents, { thirds: u32 });
version!(omitting, ["probe.account", upgrade_from = first::Account], Pay => cents, { euros: u32, pub(super) cents: u32, pub(super) visits: u32 });
version!(listed, ["probe.account"], Pay => cents, { cents: u32, card: Listed });
version!(distinct, ["probe.account"], Pay => cents, { cents: u32, card: Distinct });
version!(restricted, ["probe.account"], Pay => cents, { cents: u32, card: Positive });

#[message(was = "Pay", reply = u64)]
struct Deposit {
    cents: u64,
}

version!(wallet, ["probe.wallet", was = "probe.account"], Deposit => cents, { cents: u32 });

/// A troupe that goes with the accounts.
#[derive(Default)]
struct Teller;

#[actor("probe.teller", troupe(max = 2), requires = "teller")]
impl Teller {
    fn balance(&self, _: Balance) -> u64 {
        0
    }
}

/// Returns the worker of a version.
///
/// # Panics
/// There is no such version.
pub fn worker(version: &str) -> odeon::Worker {
    macro_rules! choose {
        ($($module:ident)*) => {
            match version {
                $(stringify!($module) => odeon::worker![$module::Account, Teller],)*
                _ => unreachable!("there is no version {version}"),
            }
        };
    }
    choose!(first wide renamed declared twice amount euros kind more_kinds notes visits counted city town address purging thirds omitting listed distinct restricted wallet)
}

/// Runs a version. With an amount, it pays that into the account `ann`, prints the balance and exits.
///
/// # Errors
/// The version or the payment is refused.
#[expect(clippy::print_stdout, reason = "the test reads the balance")]
pub fn run(version: &str, cents: Option<String>) -> odeon::Result {
    let Some(cents) = cents else { return worker(version).run() };
    let pay = |system: System| async move {
        let account = system.recipient::<Pay>(odeon::Address::named("probe.account/ann", true));
        println!("{}", account.ask(Pay { cents: cents.parse().map_err(Error::other)? }).await?);
        Ok(())
    };
    worker(version).serve(pay).run()
}
