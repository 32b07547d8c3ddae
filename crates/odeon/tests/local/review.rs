//! The review of a type against a state folder. `python/tests/test_new_code.py` has every kind of change for a whole program.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::prelude::*;
use std::{fs, path::Path};

#[message(reply = u64)]
struct Pay(u64);

macro_rules! account {
    ($account:ident { $field:ident }, $name:tt) => {
        #[data]
        #[derive(Default)]
        struct $account {
            $field: u64,
        }

        #[actor($name, durable = "always")]
        impl $account {
            fn pay(&mut self, pay: Pay) -> u64 {
                self.$field += pay.0;
                self.$field
            }
        }

        impl $account {
            async fn pay_in(folder: &Path, name: &str, cents: u64) -> odeon::Result<u64> {
                let system = System::local().keep_states_in(folder).unwrap();
                let paid = async { system.create::<Self>(()).global_name(name).await?.ask(Pay(cents)).await }.await;
                system.stop().await;
                paid
            }
        }
    };
}

account!(First { cents }, "review.account");
account!(Renamed { balance }, "review.account");
account!(Wallet { balance }, "review.wallet");

#[tokio::test]
async fn a_renamed_field_is_refused_under_any_name_and_in_a_folder_of_an_earlier_release() {
    for (name, has_only_states) in
        ["review.account/ann", "vault"].into_iter().flat_map(|name| [(name, false), (name, true)])
    {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(First::pay_in(folder.path(), name, 500).await.unwrap(), 500);
        for path in fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()) {
            if has_only_states && path.extension().is_some_and(|extension| extension != "state") {
                fs::remove_file(path).unwrap();
            }
        }
        for _ in 0..2 {
            let error = Renamed::pay_in(folder.path(), name, 1).await.unwrap_err().to_string();
            assert!(
                [name, "was = \"cents\"", "ODEON_ALLOW_DATA_LOSS"].iter().all(|part| error.contains(part)),
                "{error}"
            );
        }
        assert_eq!(First::pay_in(folder.path(), name, 1).await.unwrap(), 501);
        assert!(System::local().register::<Renamed>().keep_states_in(&folder).is_err());
        assert_eq!(First::pay_in(folder.path(), name, 1).await.unwrap(), 502);
    }
}

#[tokio::test]
async fn a_name_that_another_type_has_saved_is_reviewed() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(First::pay_in(folder.path(), "vault", 500).await.unwrap(), 500);
    assert!(Wallet::pay_in(folder.path(), "vault", 1).await.unwrap_err().to_string().contains("`cents`"));
    assert_eq!(First::pay_in(folder.path(), "vault", 1).await.unwrap(), 501);
}

macro_rules! payee {
    ($payee:ident, $message:ident { $field:ident }, $name:tt) => {
        #[message(name = $name)]
        struct $message {
            $field: u64,
        }

        #[data]
        #[derive(Default)]
        struct $payee {
            total: u64,
        }

        #[actor("review.payee", durable = "always")]
        impl $payee {
            fn pay(&mut self, pay: Pay, ctx: &mut Context<Self>) -> u64 {
                ctx.remind("credit", Duration::from_secs(3600), $message { $field: pay.0 });
                self.total
            }

            fn credit(&mut self, credit: $message) {
                self.total += credit.$field;
            }
        }
    };
}

payee!(Payee, Credit { cents }, "review.Credit");
payee!(WithRenamedField, CreditAmount { amount }, "review.Credit");
payee!(WithRenamedMessage, Booking { cents }, "review.Booking");

#[tokio::test]
async fn a_rename_is_refused_while_a_reminder_holds_the_message() {
    let folder = tempfile::tempdir().unwrap();
    let system = System::local().keep_states_in(&folder).unwrap();
    system.named::<Payee>("ann").ask(Pay(500)).await.unwrap();
    system.stop().await;
    for (system, former) in [
        (System::local().register::<WithRenamedField>(), "cents"),
        (System::local().register::<WithRenamedMessage>(), "review.Credit"),
    ] {
        let error = system.keep_states_in(&folder).err().unwrap().to_string();
        assert!(error.contains(&format!("was = {former:?}")) && error.contains("review.payee/ann"), "{error}");
    }
}
