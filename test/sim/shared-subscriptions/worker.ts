/**
 * A simulated MQTT worker of one or two groups. It acknowledges each message after it has processed it.
 * It crashes on poison, and a supervisor restarts it. It checks that it gets only what its user may read.
 */
import type { IConnackPacket, IPublishPacket, Packet } from "mqtt-packet";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Chance } from "../world/chance.ts";
import type { Connection, Context, Delivery, Reading } from "./observations.ts";
import { admits, type GroupPlan, nameOf, type WorkerPlan } from "./plan.ts";

const PATIENCE_MS = 3_000;
const NEVER_EXPIRES = 0xffff_ffff;
const FAILURE = 0x80;
/** The time between two batches of a worker that acknowledges in batches. */
const BATCH_MS = 1_200;
const SHUTDOWN_MS = 200;

/** The state of one connection. */
interface Link {
  readonly mqtt: MqttConnection;
  readonly seen: Connection;
  /** The messages that wait to be processed, with their packet identifiers. */
  readonly inbox: [Delivery, number][];
  /** The group whose SUBACK is outstanding. */
  asking: GroupPlan | null;
  /** The node has applied at least this version of the access rules. */
  accessVersion: number;
  /** The version that the node had applied before each unanswered PINGREQ. */
  readonly pings: number[];
  isWorking: boolean;
  isLeaving: boolean;
}

export class Worker {
  readonly plan: WorkerPlan;
  /** Whether every message crashes the worker, as when its database is down. */
  isFailing = false;
  /** Whether the worker stays connected, but processes nothing. */
  isStuck = false;
  /** Whether the worker sends DISCONNECT after each job, like one that cron starts. */
  leavesAfterJob = false;
  /** The worker does not connect before this time. */
  awayUntilMs = 0;
  readonly #context: Context;
  readonly #chance: Chance;
  readonly #subscribed = new Set<GroupPlan>();
  /** The QoS 2 messages that wait for PUBREL, by packet identifier. */
  readonly #received = new Map<number, Reading>();
  #link: Link | null = null;
  /** The connections that the cluster may not have ended yet. */
  #unreplaced: Connection[] = [];

  constructor(plan: WorkerPlan, context: Context) {
    this.plan = plan;
    this.#context = context;
    this.#chance = context.setting.world.chance.stream(`group worker ${plan.name}`);
  }

  get connection(): Connection | null {
    return this.#link?.seen ?? null;
  }

  get isReady(): boolean {
    const isAccepted = Number.isFinite(this.#link?.seen.acceptedMs);
    return isAccepted && this.plan.groups.every((it) => this.#subscribed.has(it) || !admits(it, this.plan));
  }

  isSubscribedTo(group: GroupPlan): boolean {
    return this.#subscribed.has(group) && admits(group, this.plan);
  }

  start(): void {
    const { world, profile } = this.#context.setting;
    world.after(this.#chance.between(0, 2 * profile.whimMs), () => {
      this.#act();
      this.start();
    });
  }

  /** Closes the connection if it goes to this dead process. */
  lost(life: Life): void {
    if (this.#link?.mqtt.life === life) this.#link.mqtt.lost();
  }

  /** Ends the connection without DISCONNECT, and stays away for `awayMs`. */
  leave(how: string, awayMs: number): void {
    const { world } = this.#context.setting;
    this.awayUntilMs = Math.max(this.awayUntilMs, world.nowMs + awayMs);
    // Whether the last acknowledgements still arrive is a matter of luck.
    this.#link?.mqtt.end(this.#chance.of(0.7));
    this.#ended(how);
    world.after(awayMs, () => this.#connect());
  }

  #act(): void {
    const { setting, plan } = this.#context;
    const { world } = setting;
    const link = this.#link;
    if (link === null) this.#connect();
    else if (!Number.isFinite(link.seen.acceptedMs)) {
      if (world.nowMs - link.seen.begunMs > PATIENCE_MS) this.leave("is not answered", 0);
    } else if (link.isLeaving) this.leave("has left", this.plan.restartMs);
    else if (!world.isCalm && plan.troubles.includes("flaps") && this.#chance.of(0.08)) this.#flap(link);
    else {
      this.#subscribe(link);
      this.#ping(link);
      this.#work(link);
    }
  }

  #flap(link: Link): void {
    this.#context.setting.world.fault("connection cut by its client");
    const how = this.#chance.unit();
    if (how < 0.6) this.leave("loses its link", this.#chance.around(50));
    else if (how < 0.8 || this.plan.isPersistent) {
      link.mqtt.abandon();
      this.#ended("loses its link, which its node does not notice");
    } else {
      link.isLeaving = true;
      this.#tell("unsubscribes");
      link.mqtt.send({ cmd: "unsubscribe", messageId: 2, unsubscriptions: this.plan.groups.map(nameOf) });
    }
  }

  #connect(): void {
    const { setting, seen, door } = this.#context;
    const { world, history } = setting;
    if (this.#link !== null || world.nowMs < this.awayUntilMs) return;
    const life = door();
    if (life === null || !life.broker.state.access.isClosed) return;
    const { name, user, level, isPersistent, receiveMax } = this.plan;
    const listener = {
      packet: (packet: Packet) => this.#link === link && this.#heard(link, packet),
      closed: () => this.#link === link && this.#ended("is cut off"),
    };
    const link: Link = {
      mqtt: new MqttConnection(world, this.#chance, life, this.#chance.pick([0.2, 2]), listener, level),
      seen: {
        worker: this.plan,
        begunMs: world.nowMs,
        acceptedMs: Number.POSITIVE_INFINITY,
        endedMs: Number.POSITIVE_INFINITY,
        replacedMs: Number.POSITIVE_INFINITY,
        liveUntilMs: 0,
        subscribedMs: new Map(),
        deliveries: [],
      },
      inbox: [],
      asking: null,
      accessVersion: history.book.access.version,
      pings: [],
      isWorking: false,
      isLeaving: false,
    };
    this.#link = link;
    seen.connections.push(link.seen);
    this.#tell(`connects to n${life.id}`);
    const properties = {
      sessionExpiryInterval: isPersistent ? NEVER_EXPIRES : 0,
      receiveMaximum: receiveMax,
    };
    link.mqtt.send({
      cmd: "connect",
      protocolVersion: level,
      clientId: name,
      username: user,
      password: Buffer.from("secret"),
      clean: !isPersistent,
      keepalive: 0,
      ...(level === 5 && { properties }),
    });
  }

  #ended(how: string): void {
    const link = this.#link;
    if (link === null) return;
    this.#tell(how);
    link.seen.endedMs = this.#context.setting.world.nowMs;
    this.#unreplaced.push(link.seen);
    this.#link = null;
    if (this.plan.isPersistent) return;
    this.#subscribed.clear();
    this.#received.clear();
  }

  #subscribe(link: Link): void {
    const group = this.plan.groups.find((it) => !this.#subscribed.has(it));
    if (group === undefined || link.asking !== null) return;
    link.asking = group;
    const subscriptions = [{ topic: nameOf(group), qos: this.plan.qos }];
    link.mqtt.send({ cmd: "subscribe", messageId: 1, subscriptions });
  }

  /** Pings the node once it has new access rules. Whatever follows the response was sent under those rules, or later ones. */
  #ping(link: Link): void {
    const { history } = this.#context.setting;
    const { version } = history.book.access;
    const isNew = version > (link.pings.at(-1) ?? link.accessVersion);
    if (!isNew || link.mqtt.life.replica.machine.appliedIndex < history.lastIndex) return;
    // A node can hold back encoded packets until its next two reports are committed, and PINGRESP would pass them.
    const { life } = link.mqtt;
    const afterCommit = (then: () => void): void =>
      life.submit({ kind: "tick" }, ({ kind }) => kind !== "failed" && then());
    afterCommit(() =>
      afterCommit(() => {
        link.pings.push(version);
        link.mqtt.send({ cmd: "pingreq" });
      }),
    );
  }

  #heard(link: Link, packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === "connack") this.#accepted(link, packet);
    else if (packet.cmd === "suback") this.#granted(link, Number(packet.granted[0]));
    else if (packet.cmd === "publish") this.#arrived(link, packet);
    else if (packet.cmd === "pingresp")
      link.accessVersion = Math.max(link.accessVersion, link.pings.shift() ?? 0);
    else if (packet.cmd === "disconnect") this.leave(`is told to go: ${packet.reasonCode}`, 20);
    else if (packet.cmd === "pubrel") {
      this.#received.delete(messageId);
      link.mqtt.send({ cmd: "pubcomp", messageId });
    }
  }

  #accepted(link: Link, { reasonCode, returnCode, sessionPresent }: IConnackPacket): void {
    const { world } = this.#context.setting;
    if ((reasonCode ?? returnCode) !== 0) {
      this.leave(`is refused: ${reasonCode ?? returnCode}`, 200);
      return;
    }
    this.#tell("is connected");
    world.counts.connects += 1;
    world.check(
      sessionPresent || this.#subscribed.size === 0,
      () => `groups, rule 2: ${this.plan.name} finds its session gone`,
    );
    link.seen.acceptedMs = world.nowMs;
    for (const earlier of this.#unreplaced) earlier.replacedMs = world.nowMs;
    this.#unreplaced = [];
    this.#subscribe(link);
  }

  #granted(link: Link, reason: number): void {
    const { setting, seen } = this.#context;
    const group = link.asking!;
    link.asking = null;
    this.#tell(`subscribes to ${nameOf(group)}: ${reason}`);
    if (reason >= FAILURE) return;
    this.#subscribed.add(group);
    link.seen.subscribedMs.set(group, setting.world.nowMs);
    if (group.keptBy === "session" && this.plan.isPersistent && this.plan.qos > 0)
      seen.of(group).isKept = true;
    if (!link.isLeaving) this.#subscribe(link);
  }

  #arrived(link: Link, { topic, payload, qos, messageId = 0 }: IPublishPacket): void {
    const { setting, seen } = this.#context;
    const { world, ledger } = setting;
    const id = payload.toString();
    const reading = seen.readings.get(id);
    const position = ledger.find(id)?.position;
    const group = this.plan.groups.find(({ root }) => topic.startsWith(`${root}/`));
    if (reading?.topic !== topic || position === undefined || group === undefined) {
      world.fail(`groups: ${this.plan.name} gets ${id} of ${topic}, which is not a message of its groups`);
      return;
    }
    this.#tell(`gets ${id} of ${topic} at ${position}, QoS ${qos} as ${messageId}`);
    world.counts["messages of shares"] += 1;
    this.#checkPermission(link, reading);
    world.check(
      admits(group, this.plan),
      () => `groups, rule 2: ${this.plan.name} gets ${id}, and is not a named worker`,
    );
    const delivery: Delivery = {
      reading,
      position,
      connection: link.seen,
      qos,
      arrivedMs: world.nowMs,
      outcome: null,
      respondedMs: Number.POSITIVE_INFINITY,
    };
    link.seen.deliveries.push(delivery);
    seen.of(group).deliveries.push(delivery);
    const known = qos === 2 ? this.#received.get(messageId) : undefined;
    world.check(
      known === undefined || known === reading,
      () => `groups: ${this.plan.name} gets ${id} as ${messageId}, which stands for ${known?.id}`,
    );
    if (qos === 0) this.#respond(link, delivery, messageId);
    else if (!this.plan.crashesOnArrival || !this.#crashes(delivery)) {
      link.inbox.push([delivery, messageId]);
      this.#work(link);
    }
  }

  /** Checks the permission against every version of the access rules under which the node may have sent the message. */
  #checkPermission(link: Link, { id, topic, accessVersion }: Reading): void {
    const { world, history } = this.#context.setting;
    const { access } = history.book;
    const { name, user } = this.plan;
    const since = Math.max(link.accessVersion, accessVersion);
    for (let version = since; version <= access.version; version += 1)
      if (access.permitsAt(version, user, "read", topic)) return;
    world.fail(
      `groups, rule 2: ${name} gets ${id} of ${topic}, which ${user} may not read since version ${since}`,
    );
  }

  #work(link: Link): void {
    const { inbox } = link;
    const { style, workMs } = this.plan;
    if (link.isWorking || inbox.length === 0) return;
    link.isWorking = true;
    this.#context.setting.world.after(style === "batches" ? BATCH_MS : this.#chance.around(workMs), () => {
      link.isWorking = false;
      if (this.#link !== link || this.isStuck) return;
      const next = style === "concurrent" ? this.#chance.whole(0, inbox.length - 1) : 0;
      const done = inbox.splice(next, style === "batches" ? inbox.length : 1);
      if (done.some(([delivery]) => this.#crashes(delivery))) return;
      for (const [delivery, messageId] of done) this.#respond(link, delivery, messageId);
      if (this.leavesAfterJob) this.#disconnect(link);
      else this.#work(link);
    });
  }

  /** Shuts down, which takes long enough for the next message to arrive. The worker does not start it. */
  #disconnect(link: Link): void {
    const { world } = this.#context.setting;
    link.isWorking = true;
    world.after(SHUTDOWN_MS, () => {
      if (this.#link !== link) return;
      link.mqtt.send({ cmd: "disconnect", reasonCode: 0 });
      link.mqtt.end(true);
      this.#ended("has done its job");
      this.awayUntilMs = world.nowMs + this.plan.restartMs;
    });
  }

  /** Crashes if the message makes it, and returns whether it did. */
  #crashes(delivery: Delivery): boolean {
    const { reading } = delivery;
    if (!this.isFailing && reading.kind !== "poison") return false;
    delivery.outcome = "crashed";
    this.#context.setting.world.fault("group worker crashes");
    this.leave(`crashes on ${reading.id}`, this.plan.restartMs);
    return true;
  }

  #respond(link: Link, delivery: Delivery, messageId: number): void {
    const { setting, seen } = this.#context;
    const { reading, qos } = delivery;
    const rejects = reading.kind === "invalid" && this.plan.level === 5 && qos > 0;
    delivery.outcome = rejects ? "rejected" : "acknowledged";
    delivery.respondedMs = setting.world.nowMs;
    for (const log of this.plan.groups.map((group) => seen.of(group)))
      if (!rejects && log.covers(reading)) log.finished.add(reading);
    if (qos === 0) return;
    this.#tell(`${rejects ? "rejects" : "acknowledges"} ${reading.id}`);
    if (qos === 2 && !rejects) this.#received.set(messageId, reading);
    const reasonCode = rejects ? this.#chance.pick([0x80, 0x83, 0x99]) : 0;
    link.mqtt.send({ cmd: qos === 1 ? "puback" : "pubrec", messageId, reasonCode });
  }

  #tell(what: string): void {
    this.#context.setting.world.tell(this.plan.name, what);
  }
}
