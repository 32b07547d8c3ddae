//! Tests the shop with a paused clock, so no test waits for real time to pass.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{prelude::*, testing::TestSystem};
use shop::{
    account::{Account, Balance, Charge, Deposit, Transfer},
    order::{GetStatus, Order, Paid, Pay, PayByCard, Place, SHOP, Status, TIME_TO_PAY},
    stock::{Available, Restock, Stock},
};

/// Returns a shop with 5 teapots, in which Ann has 1,000 cents.
async fn open_shop() -> TestSystem {
    let system = TestSystem::new();
    system.named::<Stock>("teapot").ask(Restock { count: 5 }).await.unwrap();
    system.named::<Account>("ann").ask(Deposit { cents: 1000 }).await.unwrap();
    system
}

async fn place(system: &TestSystem, customer: &str, count: u32, cents: u64) -> ActorRef<Order> {
    let order = system.named::<Order>("1");
    order.ask(Place { customer: customer.into(), item: "teapot".into(), count, cents }).await.unwrap();
    system.settle().await;
    order
}

async fn balance(system: &TestSystem, key: &str) -> u64 {
    system.settle().await;
    system.named::<Account>(key).ask(Balance).await.unwrap()
}

/// Returns the order's status and the number of available teapots.
async fn outcome(system: &TestSystem, order: &ActorRef<Order>) -> (Status, u32) {
    system.settle().await;
    (order.ask(GetStatus).await.unwrap(), system.named::<Stock>("teapot").ask(Available).await.unwrap())
}

#[tokio::test]
async fn a_repeated_transfer_moves_the_money_once_despite_a_crash() {
    let system = open_shop().await;
    let ann = system.named::<Account>("ann");
    system.named::<Account>("bob").ask(Deposit { cents: 0 }).await.unwrap();
    for _ in 0..2 {
        ann.ask(Transfer { to: "bob".into(), cents: 400 }).idempotency_key("request-1").await.unwrap();
        system.crash(&ann).await;
    }
    system.advance(Duration::from_secs(5)).await;
    assert_eq!((balance(&system, "ann").await, balance(&system, "bob").await), (600, 400));
}

#[tokio::test]
async fn a_transfer_to_an_unknown_account_comes_back() {
    let system = open_shop().await;
    system.named::<Account>("ann").ask(Transfer { to: "typo".into(), cents: 400 }).await.unwrap();
    assert_eq!(balance(&system, "ann").await, 1000);
}

#[tokio::test]
async fn a_paid_order_does_not_expire() {
    let system = open_shop().await;
    let order = place(&system, "ann", 2, 700).await;
    order.ask(Pay).await.unwrap();
    system.advance(TIME_TO_PAY).await;
    assert_eq!(outcome(&system, &order).await, (Status::Paid, 3));
    assert_eq!((balance(&system, "ann").await, balance(&system, SHOP).await), (300, 700));
}

#[tokio::test]
async fn an_unpaid_order_expires_after_30_minutes_despite_a_crash() {
    let system = open_shop().await;
    let order = place(&system, "ann", 2, 700).await;
    system.advance(TIME_TO_PAY / 2).await;
    system.crash(&order).await;
    system.advance(TIME_TO_PAY / 2 - Duration::from_secs(1)).await;
    assert_eq!(system.named::<Stock>("teapot").ask(Available).await.unwrap(), 3);
    system.advance(Duration::from_secs(1)).await;
    assert_eq!(system.named::<Stock>("teapot").ask(Available).await.unwrap(), 5);
    assert_eq!(order.ask(GetStatus).await.unwrap(), Status::Expired);
}

#[tokio::test]
async fn an_order_that_exceeds_the_stock_is_rejected() {
    let system = open_shop().await;
    let order = place(&system, "ann", 6, 700).await;
    system.advance(TIME_TO_PAY).await;
    assert_eq!(outcome(&system, &order).await, (Status::OutOfStock, 5));
}

#[tokio::test]
async fn a_failed_payment_can_be_repeated() {
    let system = open_shop().await;
    let order = place(&system, "ann", 2, 1500).await;
    order.ask(Pay).await.unwrap();
    assert_eq!(outcome(&system, &order).await, (Status::Unpaid, 3));
    system.named::<Account>("ann").ask(Deposit { cents: 500 }).await.unwrap();
    order.ask(Pay).await.unwrap();
    assert_eq!(outcome(&system, &order).await, (Status::Paid, 3));
}

#[tokio::test]
async fn a_payment_that_arrives_after_the_expiry_is_rejected() {
    let system = open_shop().await;
    let slow_account = system.probe_named::<Account, Charge>("carl").await;
    let order = place(&system, "carl", 2, 700).await;
    order.ask(Pay).await.unwrap();
    let Charge { cents, .. } = slow_account.expect().await;
    system.advance(TIME_TO_PAY).await;
    assert!(order.ask(Paid { cents }).await.unwrap_err().to_string().contains("Expired"));
    assert_eq!(outcome(&system, &order).await, (Status::Expired, 5));
}

#[tokio::test]
async fn an_old_order_is_deleted() {
    let system = open_shop().await;
    place(&system, "ann", 2, 700).await;
    assert_eq!(system.keys::<Order>().all().await.unwrap(), ["1"]);
    system.advance(Duration::from_secs(92 * 24 * 3600)).await;
    assert!(system.keys::<Order>().all().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_card_payment_outlasts_a_crash_and_the_time_to_pay() {
    for (card, expected, cents) in [("flaky", (Status::Paid, 3), 700), ("down", (Status::Review, 3), 0)] {
        let system = open_shop().await;
        let order = place(&system, "ann", 2, 700).await;
        system.advance(TIME_TO_PAY - Duration::from_secs(1)).await;
        order.ask(PayByCard { card: card.into() }).await.unwrap();
        system.crash(&order).await;
        system.advance(TIME_TO_PAY).await;
        assert_eq!((outcome(&system, &order).await, balance(&system, SHOP).await), (expected, cents));
    }
}

#[tokio::test]
async fn an_order_is_unpaid_again_if_the_card_is_declined() {
    let system = open_shop().await;
    let order = place(&system, "ann", 2, 700).await;
    order.ask(PayByCard { card: "declined".into() }).await.unwrap();
    assert_eq!(outcome(&system, &order).await, (Status::ChargingCard, 3));
    system.advance(Duration::from_secs(1)).await;
    assert_eq!(outcome(&system, &order).await, (Status::Unpaid, 3));
}
