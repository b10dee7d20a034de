/** The real limits on in-flight and unsettled messages. A test that mocks the limits lowers them in `scale`. */
export const REAL = { inflightMax: 1_024, unsettledMax: 4_096 };
export const scale = { ...REAL };
