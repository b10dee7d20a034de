/** The production limits on a session's unacknowledged messages. Tests that mock the limits set lower values in `scale`. */
export const REAL = { inflightMax: 1_024, unsettledMax: 4_096 };
export const scale = { ...REAL };
