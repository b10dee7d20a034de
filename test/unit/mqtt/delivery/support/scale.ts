/** For a test that has the real ones replaced by so few: messages that may be in flight and unsettled. */
export const REAL = { inflightMax: 1_024, unsettledMax: 4_096 };
export const scale = { ...REAL };
