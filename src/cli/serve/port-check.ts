/** Checks whether a node could listen on its ports. */

import { createServer } from "node:net";
import type { ServeConfig } from "../../config/config.ts";
import { plainHost } from "../../config/hosts.ts";
import { peerSettings } from "../../config/peer-address.ts";

interface PortCheck {
  /** The system error code, or `null` if the port is free. */
  readonly trouble: string | null;
  readonly text: string;
}

export function checkPorts(config: ServeConfig): Promise<readonly PortCheck[]> {
  const peer = peerSettings(config);
  const hasTls = config.tlsCert !== null;
  const plain = plainHost(config.host, hasTls);
  const secure = [
    {
      what: "MQTT over TLS",
      host: config.host,
      port: config.mqttsPort === "off" ? 0 : config.mqttsPort,
      flag: "--mqtts-port",
    },
    { what: "HTTPS", host: config.host, port: config.httpsPort, flag: "--https-port" },
  ];
  const wanted = [
    {
      what: "MQTT",
      host: config.allowPlainMqtt ? config.host : plain,
      port: config.mqttPort,
      flag: "--mqtt-port",
    },
    { what: "HTTP", host: plain, port: config.httpPort, flag: "--http-port" },
    ...(hasTls ? secure : []),
    ...(peer === null
      ? []
      : [{ what: "other nodes", host: peer.host, port: peer.port, flag: "--peer-port" }]),
  ].filter(({ port }) => port !== 0);
  return Promise.all(
    wanted.map(async ({ what, host, port, flag }) => {
      const trouble = await listenTrouble(host, port);
      if (trouble === null) return { trouble, text: `port ${port} for ${what} is free` };
      const advice =
        trouble === "EADDRINUSE" ? `taken, maybe by a node that runs; ${flag} chooses another` : trouble;
      return { trouble, text: `port ${port} for ${what} on ${host}: ${advice}` };
    }),
  );
}

/** Tries to listen on a port. Resolves with `null` on success, and otherwise with the system error code. */
function listenTrouble(host: string, port: number): Promise<string | null> {
  return new Promise((done) => {
    const probe = createServer();
    probe.once("error", (error: NodeJS.ErrnoException) => done(error.code ?? error.message));
    probe.listen({ host, port }, () => probe.close(() => done(null)));
  });
}
