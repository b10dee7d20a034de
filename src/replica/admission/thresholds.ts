/** The thresholds of admission control. The limits that they refer to are in base/limits. */
import { ALLOWANCES } from "../../base/limits/limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;

export const THRESHOLDS = {
  /**
   * Thresholds for rejecting commands and clients when memory runs low. Each ratio is a fraction of a node's
   * memory limit.
   */
  memory: {
    /**
     * The memory usage at which each kind of request is rejected, as a multiple of the memory limit. For
     * example, new long-lived data is rejected at 1, but new connections only at 1.2.
     */
    allowances: ALLOWANCES,
    /**
     * How far uncommitted commands may push memory usage past the level at which new ones are rejected. It is
     * a fraction of the memory limit, shared by all processes of the cluster.
     */
    inFlightRatio: 0.05,
    /**
     * How far uncommitted commands may push a user past its memory quota. It is a fraction of the memory
     * limit, shared by all processes of the cluster.
     */
    quotaInFlightRatio: 0.02,
    /**
     * How far a user can overshoot its memory quota by sending a large command to every cluster member at
     * once, as a fraction of the memory limit. Quotas leave more than this free, so the overshoot cannot fill
     * the memory.
     */
    quotaBurstRatio: 0.08,
    /**
     * The size above which a command must fit into the remaining memory, since a single SUBSCRIBE can need
     * more than the whole heap. Smaller commands are admitted while any memory is left.
     */
    largeCommandBytes: 4 * MIB,
    /**
     * The fraction of the memory limit that client connections may always use, however large the replicated
     * state is. It lets an operator connect to a full node.
     */
    clientsRatioMin: ALLOWANCES.connection - ALLOWANCES.passing,
    /**
     * The fraction of the node's memory limit that one user's connections and subscriptions may use even
     * after the user has reached its memory quota.
     */
    userClientsRatioMin: 0.025,
    /**
     * A new subscription that matches at most this many retained messages receives them even when the node's
     * memory is full.
     */
    shortListLength: 100,
    /**
     * The fraction of the memory limit below which recovery is logged. The gap to the limit keeps a node that
     * hovers there from flooding the log.
     */
    recoveredRatio: 0.95,
  },

  disk: {
    /**
     * Uncommitted data up to this size is ignored when disk quotas are checked. The free space that the node
     * keeps as a safety margin covers it.
     */
    smallCommandBytes: 4 * KIB,
    /**
     * A user's writes are rejected once free disk space falls to an amount computed for that user. Commands
     * that store nothing yet, such as connecting, are rejected only at this fraction of that amount. A user
     * at its quota can thus connect to read and delete, but cannot fill the disk with will messages.
     */
    connectMarginRatio: 0.5,
    /**
     * The disk space to set aside for each retained, delayed or will message, as a multiple of its size. It
     * covers later writes that cannot be rejected: one copy each in the old and the new snapshot, and one
     * more when a delayed or will message is published.
     */
    reservedCopies: { retainedBytes: 2, delayedBytes: 3, willBytes: 3 },
  },

  fullSignal: {
    /** How often the node checks whether users that got a `disk_full` error can write again. */
    periodMs: 250,
    /**
     * The minimum time for which a user is reported as out of disk space after a `disk_full` error. It keeps
     * a user that hovers at its quota from flooding the log.
     */
    holdMsMin: 5_000,
    /**
     * The maximum time for which a user is reported as out of disk space after its last `disk_full` error. It
     * is longer than the retry backoff of devices, which is up to two minutes.
     */
    holdMsMax: 300_000,
    /**
     * While writes fail with `disk_full`, the alarms that detect silent topics have their timers restarted,
     * so that they do not fire falsely. This is the longest interval between those restarts.
     */
    restartPeriodMsMax: 60_000,
    /**
     * The maximum number of users whose `disk_full` errors are tracked individually. Above it, all users are
     * assumed to be affected.
     */
    usersMax: 1_000,
    /**
     * The maximum number of topics with `disk_full` errors that are remembered per `periodMs`. Their creators
     * are looked up, so that alarms for silent topics do not fire falsely for those users.
     */
    topicsPerPeriodMax: 256,
  },

  /** Thresholds for the queue of commands that are waiting to be committed. */
  queue: {
    /**
     * A user within its quota may submit commands until the queue of uncommitted commands reaches this
     * multiple of its limits. It is above 1 because another user may already have overfilled the queue.
     */
    sharedFactor: 2,
    /**
     * Data that a command will generate, such as a patched document, counts towards the limit on uncommitted
     * bytes. One command counts for at most this fraction of that limit, so that it cannot block all users.
     */
    causedRatioMax: 0.5,
    /** The fraction of the queued work above which one user is considered to be flooding the queue. */
    floodRatio: 0.75,
    /**
     * The bytes added to each uncommitted command's size when finding the user that submits the most, so that
     * many tiny commands count too. It is roughly the limit on uncommitted bytes divided by the limit on
     * uncommitted commands.
     */
    commandBytes: 320,
  },

  /**
   * Thresholds at which the protocol servers stop reading from publishers, so that commands need not be
   * rejected.
   */
  backpressure: {
    /**
     * The servers stop reading from publishers when uncommitted commands reach this fraction of their limit
     * on count, size or memory.
     */
    startRatio: 0.5,
    /**
     * If reading from publishers was paused for lack of memory, it resumes when uncommitted commands are down
     * to this fraction of the memory available to them.
     */
    memoryEndRatio: 0.25,
    /**
     * The servers stop reading from publishers when the queued commands would take longer than this to apply,
     * at the recent rate. Commands would otherwise miss their deadlines.
     */
    queueMs: 2_000,
    /**
     * The bytes that may be queued however slowly commands are applied, so that a slow network link stays
     * busy.
     */
    queueBytesMin: 2 * MIB,
  },
} as const;
