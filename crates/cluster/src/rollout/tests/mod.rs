mod evolution;
mod plans;
mod requests;
mod starts;
mod stored_messages;
