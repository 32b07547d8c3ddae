//! The shop's worker.

use shop::{account::Account, order::Order, stock::Stock};

fn main() -> odeon::Result {
    odeon::worker![Account, Order, Stock].run()
}
