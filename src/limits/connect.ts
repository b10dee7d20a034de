/** Limits of connections before the login, and while they close. A part of `limits`. */
const KIB = 1024;

export const connectLimits = {
  /** MQTT: CONNECT, which is buffered before any login; also acknowledgements, DISCONNECT and AUTH. */
  connectPacketBytesMax: 64 * KIB,
  /**
   * MQTT and HTTP: the time for a new connection's CONNECT or request; a modem may need over ten seconds for the first byte. Each chunk of a
   * CONNECT restarts it, up to `connectMsMax` in all: 64 KiB at 220 bytes a second.
   */
  connectTimeoutMs: 30_000,
  connectMsMax: 300_000,
  /** MQTT: replaces `connectTimeoutMs` while more than `handshakesMax` connections are pending. */
  crowdedConnectTimeoutMs: 5_000,
  /** MQTT: a client id is a map key and a log field. The standard asks for 23 at least (MQTT-3.1.3-5). */
  clientIdBytesMax: 256,
  /** MQTT: sockets beyond `connectionsMax` that may wait for a CONNECT, to be told why they are refused. */
  handshakesMax: 1_024,
  /** MQTT: no new connection is read while so many sessions wait for their commit. Those that an election holds up are applied in one turn. */
  sessionsOpeningMax: 512,
  /** MQTT: how long a closed connection may take to read its last bytes. */
  closeLingerMs: 1_000,
  /** For a PROXY header and a TLS handshake together, without the wait in the node's own queue. */
  tlsHandshakeMs: 5_000,
  /** When more connections than this are silent after their handshake, they have `tlsHandshakeMs` for their first byte. */
  tlsSilentMax: 32,
  /** The largest plain TLS record with its header (RFC 8446, 5.1). */
  tlsHelloBytesMax: 16 * KIB + 5,
  /** After so long no further handshake begins in one turn of the event loop. */
  tlsTurnMsMax: 5,
  /** The life of a session ticket and of its key, which could decrypt the recorded TLS 1.2 sessions of that time. */
  tlsSessionMs: 24 * 3_600_000,
  /** The interval at which the certificate's files are checked for changes. */
  certificateLookMs: 500,
  /** The same, while the file system reports no change. */
  certificateRestMs: 10_000,
};
