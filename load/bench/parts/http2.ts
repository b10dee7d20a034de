/** Compares event streams over HTTP/2 with HTTP/1.1 over TLS and with Centrifugo, at full and at fixed rates. */
import { threadMeter } from "../../lib/machine.ts";
import { delay } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { makeCertificate, tlsFlags, trusting } from "../../lib/tls.ts";
import { PAYLOAD } from "../clients/post.ts";
import { machineMs, type Schedule } from "../clients/schedule.ts";
import { MEASURED_BASE } from "../clients/sequence.ts";
import {
  builds,
  type Contestant,
  centrifugo,
  LOAD_CPU,
  SERVER_CPU,
  startCentrifugo,
} from "../contestants.ts";
import { DIALECTS, POOL_MAX } from "../loaders/fleet/stream-clients.ts";
import type { Answers, ScheduleArgs } from "../loaders/http-load.ts";
import { CPU, LATENCY } from "../report.ts";
import {
  contest,
  contestEach,
  MARGIN_MS,
  type Measure,
  PAYLOAD_BYTES,
  type Part,
  type Settings,
  warmUpMsOf,
  withLoader,
} from "../rounds.ts";
import { proveStreams, type Site, streaming } from "./http.ts";

const TOPIC = "bench-http2";
/** The number of streams on one connection, as in a browser with many tabs. */
const TABS = 20;
const TIMED_STREAMS = 25;
/** The time for both loaders to receive the schedule before it starts. */
const LEAD_MS = 200;

function ours(settings: Settings, protocol: string, http2Streams?: number): Contestant<Site>[] {
  return builds(settings, `, ${protocol}`, async (group, build) => {
    const certificate = await makeCertificate();
    const { http, https } = await group.serveAlone(settings, {
      ...build,
      cpu: SERVER_CPU,
      flags: tlsFlags(certificate),
    });
    return {
      publish: { ...http, ...DIALECTS.jangada.post(TOPIC, PAYLOAD) },
      stream: { ...trusting(https, certificate), path: DIALECTS.jangada.streamPath(TOPIC), http2Streams },
    };
  });
}

/** Returns the servers to measure. The others are compared with the first. */
function contestantsOf(settings: Settings): Contestant<Site>[] {
  const peer: Contestant<Site> = {
    ...centrifugo(),
    name: "Centrifugo, HTTP/2",
    async start(group) {
      const certificate = await makeCertificate();
      const { api, streams } = await startCentrifugo(group, { certificate, cpu: SERVER_CPU });
      return {
        publish: { ...api, ...DIALECTS.centrifugo.post(TOPIC, PAYLOAD) },
        stream: {
          ...trusting(streams, certificate),
          path: DIALECTS.centrifugo.streamPath(TOPIC),
          http2Streams: 1,
        },
      };
    },
  };
  return [...ours(settings, "HTTP/2", 1), ...ours(settings, "HTTP/1.1 with TLS"), peer];
}

export const http2: Part = {
  title: "Event streams over HTTP/2",
  columns: { deliveries: "deliveries/s", rate: "publishes/s", ...LATENCY, ...CPU },
  note: "The workload and proof are the same as for HTTP publishes. Every stream uses TLS, on its own connection unless the row says otherwise. The publishers use a plaintext port, and latency is measured at the publishers. Centrifugo acknowledges a publish before it delivers, so its queues are enlarged.",
  run: (settings) =>
    contestEach(settings, {
      contestants: [...contestantsOf(settings), ...ours(settings, `HTTP/2, ${TABS} a connection`, TABS)],
      works: settings.given
        .numbers("subs", [1000])
        .map((count) => [`${formatNumber(count)} event streams`, streaming(settings, count)]),
    }),
};

/** Publishes at a fixed rate to `count` streams. The publisher has its own process, so that reading the streams does not delay it. */
export function atFixedRate(count: number, rate: number, warmUpMs: number, measureMs: number): Measure<Site> {
  const [unmeasured = 0, measured = 0] = [warmUpMs, measureMs].map((ms) => Math.ceil((rate * ms) / 1000));
  return (site, group) =>
    withLoader("sse-drain", LOAD_CPU, (drain) =>
      withLoader("http-load", LOAD_CPU, async (publisher) => {
        await drain.ask("connect", { ...site.stream, count, samples: TIMED_STREAMS }, MARGIN_MS);
        const schedule: Schedule = { startMs: machineMs() + LEAD_MS, rate, messages: unmeasured + measured };
        await drain.ask("begin", { base: MEASURED_BASE, schedule, unmeasured });
        const args: ScheduleArgs = {
          ...site.publish,
          payloadBytes: PAYLOAD_BYTES,
          base: MEASURED_BASE,
          schedule,
        };
        const watch = async (): Promise<number[]> => {
          await delay(schedule.startMs + warmUpMs - machineMs());
          const meters = [drain.child.pid, ...group.pids].map(threadMeter);
          await delay(measureMs);
          return meters.map((read) => read().core);
        };
        const [load, [loadCpu = 0, ...cores]] = await Promise.all([
          publisher.ask<Answers>("follow", args, warmUpMs + measureMs + MARGIN_MS),
          watch(),
        ]);
        const { proof, latency } = await proveStreams(drain, load, POOL_MAX);
        const processor = cores.reduce((sum, core) => sum + core, 0);
        return { ...latency, processor, memory: group.memory, loadCpu, proof };
      }),
    );
}

export const http2Rates: Part = {
  title: "Event streams over HTTP/2, at fixed rates",
  columns: { ...LATENCY, processor: "server CPU", memory: "memory", loadCpu: "load CPU" },
  note: `The same streams, with publishes on a schedule. Latency runs from the moment at which a message is due until a stream receives it, sampled on ${TIMED_STREAMS} streams that are spread from the first that connected to the last. The proof checks the same streams.`,
  run(settings) {
    const { given, seconds } = settings;
    const works = given.numbers("subs", [1000]).flatMap((count) =>
      given.numbers("rates", [10, 100, 1000]).map((rate) => {
        const work = `${formatNumber(count)} event streams, ${formatNumber(rate)}/s`;
        return [work, atFixedRate(count, rate, 1_000, seconds * 1000)] as const;
      }),
    );
    return contest(settings, {
      contestants: contestantsOf(settings),
      warmUp: atFixedRate(50, 1_000, 0, warmUpMsOf(seconds)),
      works,
    });
  },
};
