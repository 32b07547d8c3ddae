use odeon::{Reply, prelude::*};

#[message(reply = u64)]
struct Count;
#[message]
struct Charge;
#[message]
struct Charged;

#[data]
#[derive(Default)]
struct Order {}

#[actor("shop.order", durable)]
impl Order {
    fn count(&mut self, _: Count, ctx: &mut Context<Self>) -> Reply<u64> {
        let (reply, later) = ctx.reply_later();
        reply.send("many");
        later
    }

    #[task(attempts = 0)]
    async fn charge(_: Charge) -> odeon::Result<Charged> {
        Ok(Charged)
    }

    #[task]
    async fn with_state(&self, _: Charged) {}

    fn helper(&self, _: u64) {}
}

#[derive(Default)]
struct Clock;

#[actor("shop.clock")]
impl Clock {
    fn charged(&mut self, _: Charged, ctx: &mut Context<Self>) {
        ctx.remind("again", Duration::ZERO, Charged);
    }

    #[task]
    async fn charge(_: Charge) {}
}

fn main() {}
