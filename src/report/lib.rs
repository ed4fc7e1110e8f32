//! What Quorate's programs in Pods are given and report, as plain data that both they and the planner use.
