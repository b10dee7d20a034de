/** `npm run campaign`: the programs that make things fail, and check the promises meanwhile. RELIABILITY.md describes them. */
import { launch, type Program } from "../lib/launcher.js";

function here(name: string, summary: string): Program {
  return { file: `load/campaigns/${name}/main.js`, summary };
}

/** These reach into the node's modules, so they live with the tests. */
function inTests(folder: string, summary: string): Program {
  return { file: `test/${folder}/main.js`, summary };
}

await launch("campaign", {
  crash: here("crash", "kill -9 of one node under load"),
  faults: here(
    "faults",
    "kills, pauses, partitions, clocks and failing disks in a cluster, also with edges; in full as root on Linux",
  ),
  sessions: here("sessions", "kept sessions, QoS 2 and wills while nodes, edges and workers die"),
  "bridge-comparison": here(
    "bridge-comparison",
    "mosquitto's bridge and ours under the same lines and events; needs mosquitto",
  ),
  linearizable: here(
    "linearizable",
    "conditional writes and transactions under faults, checked by Porcupine; needs Go and Linux",
  ),
  crowd: here("crowd", "thousands of clients that arrive and return at once"),
  memory: here("memory", "nodes whose memory fills"),
  flood: here("flood", "ten million readings at a node with 256 MiB; needs root on Linux"),
  "full-disk": here("full-disk", "nodes whose disks fill; needs root on Linux"),
  greedy: here(
    "greedy",
    "one user tries each command at its largest effect, in 512 MiB and on small disks; needs root on Linux",
  ),
  upgrade: here("upgrade", "a rolling upgrade from the last release under load"),
  backup: here("backup", "restore and recovery of a cluster under load"),
  soak: here("soak", "an hour of all features at once under faults, with flat memory; needs Linux"),
  compose: here(
    "compose",
    "the compose file while nodes are killed, cut off and paused; needs Docker or Podman",
  ),
  "home-assistant": here(
    "home-assistant",
    "Home Assistant with 200 devices while it restarts and nodes die; needs a Python that has it",
  ),
  "crash-places": inTests("integration/crash-places", "a kill at each named place of the code"),
  "disk-calls": inTests("integration/disk-calls", "each call to the disk fails in turn"),
  corruption: inTests("integration/corruption", "damage to each kind of file"),
  mutants: inTests("sim/mutants", "planted bugs, which the simulator has to find"),
  conformance: {
    file: "load/conformance/main.js",
    summary: "the MQTT suites of Eclipse Paho, mosquitto and MQTT.js; needs their checkouts",
  },
});
