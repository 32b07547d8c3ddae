//! The stock of each item.

use crate::order::{Order, Reserved};
use odeon::prelude::*;

/// Adds pieces to the stock.
#[message]
#[derive(Debug)]
pub struct Restock {
    /// The number of pieces.
    pub count: u32,
}

/// Takes pieces out of the stock for an order.
#[message]
#[derive(Debug)]
pub struct Reserve {
    /// The key of the order.
    pub order: String,
    /// The number of pieces.
    pub count: u32,
}

/// Asks for the number of pieces that are not reserved.
#[message(reply = u32)]
#[derive(Debug)]
pub struct Available;

/// The pieces of one item.
#[data]
#[derive(Debug, Default)]
pub struct Stock {
    available: u32,
}

#[actor("shop.stock", durable, idle = "10m")]
impl Stock {
    fn restock(&mut self, restock: Restock) -> Result<(), &'static str> {
        self.available = self.available.checked_add(restock.count).ok_or("the stock would be too large")?;
        Ok(())
    }

    fn reserve(&mut self, Reserve { order, count }: Reserve, ctx: &mut Context<Self>) -> Result<(), &'static str> {
        self.available = self.available.checked_sub(count).ok_or("the item is out of stock")?;
        ctx.deliver(&ctx.existing::<Order>(order), Reserved { count });
        Ok(())
    }

    fn available(&self, _: Available) -> u32 {
        self.available
    }

    /// Takes back the pieces that an order no longer wants.
    fn returned(&mut self, mut back: Returned) {
        self.available += back.take::<Reserved>().map_or(0, |reserved| reserved.count);
    }
}
