//! Accounts, which hold money and transfer it.

use crate::order::{Order, Paid};
use odeon::prelude::*;

/// Adds money to the account, and opens it if necessary.
#[message]
#[derive(Debug)]
pub struct Deposit {
    /// The amount.
    pub cents: u64,
}

/// Moves money to another account.
#[message]
#[derive(Debug)]
pub struct Transfer {
    /// The key of the other account. If it does not exist, the money comes back.
    pub to: String,
    /// The amount.
    pub cents: u64,
}

/// Takes money for an order.
#[message]
#[derive(Debug)]
pub struct Charge {
    /// The key of the order.
    pub order: String,
    /// The amount.
    pub cents: u64,
}

/// Asks for the balance in cents.
#[message(reply = u64)]
#[derive(Debug)]
pub struct Balance;

/// One customer's money.
#[data]
#[derive(Debug, Default)]
pub struct Account {
    cents: u64,
}

#[actor("shop.account", durable, idle = "10m")]
impl Account {
    fn deposit(&mut self, deposit: Deposit) -> Result<(), &'static str> {
        self.cents = self.cents.checked_add(deposit.cents).ok_or("the balance would be too large")?;
        Ok(())
    }

    fn transfer(&mut self, Transfer { to, cents }: Transfer, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        // The withdrawal and the delivery are saved together, so a crash cannot separate them.
        self.withdraw(cents)?;
        ctx.deliver(&ctx.existing::<Self>(to), Deposit { cents });
        Ok(())
    }

    fn charge(&mut self, Charge { order, cents }: Charge, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        self.withdraw(cents)?;
        ctx.deliver(&ctx.existing::<Order>(order), Paid { cents });
        Ok(())
    }

    fn balance(&self, _: Balance) -> u64 {
        self.cents
    }

    /// Takes back the money of a delivery that its receiver has rejected.
    fn returned(&mut self, mut back: Returned) {
        if back.is::<Deposit>() {
            self.cents += back.take::<Deposit>().map_or(0, |deposit| deposit.cents);
        } else if let Some(paid) = back.take::<Paid>() {
            self.cents += paid.cents;
        }
    }
}

impl Account {
    fn withdraw(&mut self, cents: u64) -> Result<(), &'static str> {
        self.cents = self.cents.checked_sub(cents).ok_or("the balance is too low")?;
        Ok(())
    }
}
