//! Orders, which reserve stock, take payment and expire.

use crate::{
    account::{Account, Charge, Deposit},
    payments::Payments,
    stock::{Reserve, Restock, Stock},
};
use odeon::{Task, TaskFailed, prelude::*};

/// An order expires if it is not paid within this time.
pub const TIME_TO_PAY: Duration = Duration::from_secs(30 * 60);
/// The key of the account that receives the payments.
pub const SHOP: &str = "shop";

/// Places the order.
#[message]
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// The key of the customer's account.
    pub customer: String,
    /// The key of the item's stock.
    pub item: String,
    /// The number of pieces.
    pub count: u32,
    /// The total price.
    pub cents: u64,
}

/// Pays for the order from the customer's account.
#[message]
#[derive(Debug)]
pub struct Pay;

/// Pays for the order through the payment service.
#[message]
#[derive(Debug)]
pub struct PayByCard {
    /// The service's token for the card.
    pub card: String,
}

#[message(internal)]
struct ChargeCard {
    card: String,
    cents: u64,
}

#[message(internal)]
struct CardCharged {
    receipt: String,
}

/// Asks for the order's status.
#[message(reply = Status)]
#[derive(Debug)]
pub struct GetStatus;

/// The stock hands pieces to the order.
#[message]
#[derive(Debug)]
pub struct Reserved {
    /// The number of pieces.
    pub count: u32,
}

/// The customer's account hands money to the order.
#[message]
#[derive(Debug)]
pub struct Paid {
    /// The amount.
    pub cents: u64,
}

#[message(internal)]
struct Expire;

/// How far an order has come.
#[data]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Status {
    /// It has not been placed.
    #[default]
    New,
    /// It waits for the stock.
    Reserving,
    /// It holds its pieces, and waits for [`Pay`].
    Unpaid,
    /// It waits for the customer's account.
    Charging,
    /// It is complete.
    Paid,
    /// The stock has rejected it.
    OutOfStock,
    /// It was not paid in time.
    Expired,
    /// It waits for the payment service.
    ChargingCard,
    /// The card may or may not have been charged, so a person has to check.
    Review,
}

/// One order. It is deleted 90 days after its last message.
#[data]
#[derive(Debug, Default)]
pub struct Order {
    details: Place,
    status: Status,
    receipt: Option<String>,
}

#[actor("shop.order", durable, idle = "1m", expire = "90d")]
impl Order {
    fn place(&mut self, details: Place, ctx: &mut Context<Self>) -> Result<(), String> {
        self.advance(Status::New, Status::Reserving)?;
        ctx.deliver(&ctx.existing::<Stock>(&details.item), Reserve { order: key(ctx), count: details.count });
        ctx.remind("expire", TIME_TO_PAY, Expire);
        self.details = details;
        Ok(())
    }

    /// If the order has expired meanwhile, the error returns the pieces to the stock.
    fn reserved(&mut self, _: Reserved) -> Result<(), String> {
        self.advance(Status::Reserving, Status::Unpaid)
    }

    fn pay(&mut self, _: Pay, ctx: &mut Context<Self>) -> Result<(), String> {
        self.advance(Status::Unpaid, Status::Charging)?;
        let charge = Charge { order: key(ctx), cents: self.details.cents };
        ctx.deliver(&ctx.existing::<Account>(&self.details.customer), charge);
        Ok(())
    }

    /// If the order has expired meanwhile, the error returns the money to the customer.
    fn paid(&mut self, Paid { cents }: Paid, ctx: &mut Context<Self>) -> Result<(), String> {
        self.advance(Status::Charging, Status::Paid)?;
        ctx.cancel_reminder("expire");
        ctx.deliver(&ctx.named::<Account>(SHOP), Deposit { cents });
        Ok(())
    }

    fn pay_by_card(&mut self, PayByCard { card }: PayByCard, ctx: &mut Context<Self>) -> Result<(), String> {
        self.advance(Status::Unpaid, Status::ChargingCard)?;
        ctx.run_task("charge", ChargeCard { card, cents: self.details.cents });
        Ok(())
    }

    #[task(timeout = "30s", attempts = 10)]
    async fn charge_card(ChargeCard { card, cents }: ChargeCard, task: Task) -> odeon::Result<CardCharged> {
        let payments = task.shared(async { Ok(Payments::default()) }).await?;
        Ok(CardCharged { receipt: payments.charge(&card, cents, &task).await? })
    }

    fn card_charged(&mut self, CardCharged { receipt }: CardCharged, ctx: &mut Context<Self>) {
        self.status = Status::Paid;
        self.receipt = Some(receipt);
        ctx.cancel_reminder("expire");
        ctx.deliver(&ctx.named::<Account>(SHOP), Deposit { cents: self.details.cents });
    }

    fn charge_failed(&mut self, failed: TaskFailed, ctx: &mut Context<Self>) {
        if failed.may_have_run {
            self.status = Status::Review;
            ctx.cancel_reminder("expire");
        } else {
            self.status = Status::Unpaid;
        }
    }

    fn expire(&mut self, _: Expire, ctx: &mut Context<Self>) {
        if self.status == Status::ChargingCard {
            // Unlike a delivery, a charge cannot be rejected afterwards.
            return ctx.remind("expire", Duration::from_secs(60), Expire);
        }
        if matches!(self.status, Status::Unpaid | Status::Charging) {
            ctx.deliver(&ctx.named::<Stock>(&self.details.item), Restock { count: self.details.count });
        }
        self.status = Status::Expired;
    }

    fn get_status(&self, _: GetStatus) -> Status {
        self.status
    }

    fn returned(&mut self, back: Returned, ctx: &mut Context<Self>) {
        if back.is::<Reserve>() && self.status == Status::Reserving {
            self.status = Status::OutOfStock;
            ctx.cancel_reminder("expire");
        } else if back.is::<Charge>() && self.status == Status::Charging {
            // The customer can deposit money and pay again.
            self.status = Status::Unpaid;
        }
    }
}

impl Order {
    fn advance(&mut self, from: Status, to: Status) -> Result<(), String> {
        if self.status != from {
            return Err(format!("the order's status is {:?}, but it must be {from:?}", self.status));
        }
        self.status = to;
        Ok(())
    }
}

fn key(ctx: &Context<Order>) -> String {
    ctx.key().unwrap_or_default().to_owned()
}
