/** Fan-out to event streams over HTTP/2, beside HTTP/1.1 with TLS. */
import { formatNumber } from "../../lib/table.js";
import { makeCertificate, tlsFlags, trusting } from "../../lib/tls.js";
import { type Contestant, SERVER_CPU } from "../contestants.js";
import { LATENCY, OURS } from "../report.js";
import { contestEach, type Part } from "../rounds.js";
import { type Site, streaming } from "./http.js";

const TOPIC = "/topics/bench%2Fhttp2";
/** Streams of one HTTP/2 connection: a browser with one tab, and one with twenty. */
const TABS = [1, 20];

function contestantOf(protocol: string, http2Streams?: number): Contestant<Site> {
  return {
    key: "jangada",
    name: `${OURS}, ${protocol}`,
    async start(group) {
      const certificate = await makeCertificate();
      const { http, https } = await group.serve({ cpu: SERVER_CPU, flags: tlsFlags(certificate) });
      return {
        publish: { ...http, path: `${TOPIC}/messages` },
        stream: { ...trusting(https, certificate), path: `${TOPIC}/stream`, http2Streams },
      };
    },
  };
}

export const http2: Part = {
  title: "Event streams over HTTP/2",
  columns: { rate: "publishes/s", ...LATENCY, deliveries: "deliveries/s", serverCpu: "server CPU" },
  note: "The load and the proof of the HTTP publishes, with every stream over TLS. The publishers use the plain port.",
  run: (settings) =>
    contestEach(settings, {
      contestants: [
        contestantOf("HTTP/1.1 with TLS"),
        ...TABS.map((streams) => contestantOf(`HTTP/2, ${streams} a connection`, streams)),
      ],
      works: settings.given
        .numbers("subs", [100, 1000])
        .map((count) => [`${formatNumber(count)} event streams`, streaming(settings, count)]),
    }),
};
