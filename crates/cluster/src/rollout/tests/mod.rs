mod evolution;
mod plans;
mod requests;
mod starts;
