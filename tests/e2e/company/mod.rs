//! What a company prescribes: labels on every object, its own images, and volumes that grow.

mod chart;
mod images;
mod labels;
mod volumes;
