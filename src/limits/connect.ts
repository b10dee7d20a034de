/** What a stranger may bring and take before it is known, and how a connection ends. A part of `limits`. */
const KIB = 1024;

export const connectLimits = {
  /**
   * MQTT: the largest packet is a payload with its topic, properties and header. CONNECT is smaller: nobody is known before it. So is
   * what has no payload: acknowledgements, DISCONNECT, AUTH.
   */
  connectPacketBytesMax: 64 * KIB,
  /**
   * MQTT and HTTP: how long a stranger may take to say what it wants. A modem needs ten seconds and more for the first byte. Over MQTT each part
   * of a CONNECT that comes gives as long again, so that a slow line does not matter; in all that may take `connectMsMax`: 64 KiB at 220 bytes
   * a second.
   */
  connectTimeoutMs: 30_000,
  connectMsMax: 300_000,
  /** MQTT: the same while more than `handshakesMax` wait. */
  crowdedConnectTimeoutMs: 5_000,
  /** MQTT: a client id is a map key and a log field. The standard asks for 23 at least (MQTT-3.1.3-5). */
  clientIdBytesMax: 256,
  /** MQTT: sockets beyond `connectionsMax` that may wait for a CONNECT, to be told why they are refused. */
  handshakesMax: 1_024,
  /** MQTT: how long a closed connection may take to read its last bytes. */
  closeLingerMs: 1_000,
  /** For a PROXY header and a TLS handshake together, without the wait in the node's own queue. */
  tlsHandshakeMs: 5_000,
  /** When more connections than this are silent after their handshake, they have `tlsHandshakeMs` for their first byte. */
  tlsSilentMax: 32,
  /** The largest plain TLS record with its header (RFC 8446, 5.1). */
  tlsHelloBytesMax: 16 * KIB + 5,
  /** The part of the time that goes to answering ClientHellos. The rest of each handshake and the login cost about as much again. */
  tlsTimeShare: 0.25,
  /** After so long no further handshake begins in one turn of the event loop. */
  tlsTurnMsMax: 5,
  /** The life of a session ticket and of its key, which could decrypt the recorded TLS 1.2 sessions of that time. */
  tlsSessionMs: 24 * 3_600_000,
  /** Between two looks at the certificate's files. */
  certificateLookMs: 500,
};
