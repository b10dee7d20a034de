/**
 * The highest publisher id of an MQTT session, which uses its session id. The ids above it are for features
 * that publish without a session, and that must recognize their own messages.
 */
export const SESSION_PUBLISHERS_MAX = 2 ** 48;
