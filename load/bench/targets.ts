/** A connected client's p99 while a crowd arrives, over its calm p99: at most. */
export const HANDSHAKES_TARGET = 2;
