/** The thresholds of admission control. The limits that they refer to are in base/limits. */
import { ALLOWANCES } from "../../base/limits/limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;

export const THRESHOLDS = {
  /** Each ratio is a fraction of a member's memory limit. */
  memory: {
    /** For each kind of memory growth, the multiple of the memory limit up to which it is admitted. */
    allowances: ALLOWANCES,
    /**
     * The fraction of the memory limit by which commands in flight may exceed an allowance, summed over all
     * processes.
     */
    inFlightRatio: 0.05,
    /**
     * The fraction of the memory limit by which commands in flight may exceed a user's quota, summed over all
     * processes.
     */
    quotaInFlightRatio: 0.02,
    /**
     * The fraction of the memory limit by which a user may exceed its quota by sending one large command to
     * each member. It is smaller than the memory that remains free when a user is at its quota.
     */
    quotaBurstRatio: 0.08,
    /**
     * The size above which a command must fit into the remaining memory, since a single SUBSCRIBE can need
     * more than the whole heap. Smaller commands are admitted while any memory is left.
     */
    largeCommandBytes: 4 * MIB,
    /**
     * The fraction of the memory limit that clients can use however large the state is, so that an operator
     * can still connect.
     */
    clientsRatioMin: ALLOWANCES.connection - ALLOWANCES.passing,
    /** The fraction of the memory limit that one user's clients can use even if the user is at its quota. */
    userClientsRatioMin: 0.025,
    /**
     * The number of retained messages that a connected client can receive even when the node's memory is
     * full.
     */
    shortListLength: 100,
    /**
     * The fraction of the memory limit below which recovery is logged. The gap to the limit keeps a node that
     * hovers there from flooding the log.
     */
    recoveredRatio: 0.95,
  },

  disk: {
    /** The bytes per command in flight that the disk's safety margins already cover. */
    smallCommandBytes: 4 * KIB,
    /**
     * The fraction of a user's disk safety margin that applies to commands that store nothing yet, such as
     * connecting. A user at its quota can therefore connect to read and delete, but cannot fill the disk with
     * will messages.
     */
    connectMarginRatio: 0.5,
    /**
     * The number of copies for which disk space is reserved in advance, because those writes cannot be
     * rejected later: one each in the old and the new snapshot, and one more when a delayed or will message
     * is published.
     */
    reservedCopies: { retainedBytes: 2, delayedBytes: 3, willBytes: 3 },
  },

  fullSignal: {
    /** How often the node checks whether rejected users can write again. */
    periodMs: 250,
    /**
     * The minimum time for which a user counts as rejected after a `disk_full` error, so that a user hovering
     * at its quota does not flood the log.
     */
    holdMsMin: 5_000,
    /**
     * The maximum time for which a user counts as rejected after its last `disk_full` error. It exceeds the
     * retry backoff of devices, which is up to two minutes.
     */
    holdMsMax: 300_000,
    /** The longest interval between restarts of the silence alarm timers while writes are rejected. */
    restartPeriodMsMax: 60_000,
    /** The maximum number of rejected users tracked individually. Above it, all users count as rejected. */
    usersMax: 1_000,
    /**
     * The maximum number of topics with rejected writes whose creators are looked up in one periodic check.
     */
    topicsPerPeriodMax: 256,
  },

  /** Thresholds for the queue of commands that are waiting to be committed. */
  queue: {
    /**
     * The multiple of the queue limits up to which users within their quotas are admitted. It is above 1
     * because another user may already have exceeded those limits.
     */
    sharedFactor: 2,
    /**
     * The largest fraction of the queue's byte limit that one command's output is counted as, so that a
     * single command cannot block all users.
     */
    causedRatioMax: 0.5,
    /** The fraction of the queued work above which one user is considered to be flooding the queue. */
    floodRatio: 0.75,
    /**
     * The fixed weight added to each command's size when users' queue usage is compared. It is roughly the
     * queue's byte limit divided by its command limit.
     */
    commandBytes: 320,
  },

  /**
   * Thresholds at which the protocol servers stop reading from publishers, so that commands need not be
   * rejected.
   */
  backpressure: {
    /**
     * Backpressure starts at this fraction of the queue's limits, or of the memory for commands in flight.
     */
    startRatio: 0.5,
    /** Backpressure caused by memory ends at this fraction of the memory for commands in flight. */
    memoryEndRatio: 0.25,
    /**
     * Backpressure starts when more bytes are queued than were applied within this time, because commands
     * would otherwise miss their deadlines.
     */
    queueMs: 2_000,
    /**
     * The bytes that may be queued however slowly commands are applied, so that a slow network link stays
     * busy.
     */
    queueBytesMin: 2 * MIB,
  },
} as const;
