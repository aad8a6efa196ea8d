//! Histogram buckets that several metrics share.

/// Latency buckets in seconds, from a cached read to an SDK timeout.
pub const LATENCY_BUCKETS_SECONDS: [f64; 14] = [
    0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 1.0, 5.0,
    30.0,
];
