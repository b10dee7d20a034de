/**
 * The thresholds at which a node rejects commands or slows down publishers. Many are fractions of the limits
 * in base/limits.
 */
import { ALLOWANCES } from "../../base/limits/limits.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

export const THRESHOLDS = {
  /**
   * Thresholds for rejecting commands and clients when memory runs low. Each ratio is a fraction of a node's
   * memory limit.
   */
  memory: {
    /**
     * For each kind of request, the memory usage at which it is rejected, relative to the node's soft memory
     * limit. New long-lived data is rejected at 1 (100%), but new connections only at 1.2 (120%).
     */
    allowances: ALLOWANCES,
    /**
     * Commands that were accepted just before memory filled up are still applied, so usage can overshoot.
     * This bounds the overshoot for the whole cluster, as a fraction of the memory limit.
     */
    inFlightRatio: 0.05,
    /**
     * How far a user may exceed its memory quota through commands that were accepted but are not committed
     * yet. The value is a fraction of a node's memory limit, and bounds the total across the cluster.
     */
    quotaInFlightRatio: 0.02,
    /**
     * How far a user can overshoot its memory quota by sending a large command to every member at once, as a
     * fraction of a node's memory limit. Overshoot is possible because no member knows what the others have
     * just accepted. It is safe because quotas always leave more than this fraction of the memory free.
     */
    quotaBurstRatio: 0.08,
    /**
     * A command that needs more memory than this gets an extra check, since one huge SUBSCRIBE could exhaust
     * the heap. It is rejected if it would push any member's usage above 125% of its soft memory limit
     * (`allowances.session`).
     */
    largeCommandBytes: 4 * MIB,
    /**
     * The fraction of the memory limit that client connections may always use, however large the replicated
     * state is. It lets an operator connect to a full node.
     */
    clientsRatioMin: ALLOWANCES.connection - ALLOWANCES.passing,
    /**
     * A user that has used up its memory quota may still connect and subscribe, until its connections and
     * subscriptions take this fraction of the node's memory limit.
     */
    userClientsRatioMin: 0.025,
    /**
     * A new subscription that matches at most this many retained messages receives them even when the node's
     * memory is full.
     */
    shortListLength: 100,
    /**
     * After running out of memory, a node logs that it has recovered once usage falls below this fraction of
     * its limit. With a value of 1, a node that hovers around the limit would flood the log.
     */
    recoveredRatio: 0.95,
    /**
     * From this fraction of the memory limit, the state leaves little room for a burst of commands, and idle
     * topics are evicted to admit one. Below it, the burst itself is too large, and a retry is the remedy.
     * From the same fraction of any limit, the idle topics are listed in advance.
     */
    crowdedRatio: 0.8,
  },

  disk: {
    /**
     * The disk quota check ignores uncommitted commands while they total at most this size. That is safe,
     * because the node always keeps more than that free.
     */
    smallCommandBytes: 4 * KIB,
    /**
     * Relaxes a user's disk quota for commands that store nothing yet, such as CONNECT, so that the user can
     * still get in to read and delete messages. A quota is an amount of disk space that the user must leave
     * free. With 0.5, a user that needs 100 MB free to publish needs only 50 MB to connect. The value is not
     * 0, because will messages could then fill the disk.
     */
    connectMarginRatio: 0.5,
    /**
     * How many copies of each retained, delayed or will message to reserve disk space for. Each is stored in
     * both the old and the new snapshot, which exist side by side. A delayed or will message is stored a
     * third time when it is published. The space is reserved in advance, because by then it is too late to
     * reject the message.
     */
    reservedCopies: { retainedBytes: 2, delayedBytes: 3, willBytes: 3 },
  },

  fullSignal: {
    /** How often the node checks whether users that got a `disk_full` error can write again. */
    periodMs: 250,
    /**
     * After a `disk_full` error, a user is reported as out of disk space for at least this long. Otherwise a
     * user right at its quota would keep switching state, with a log line each time.
     */
    holdMsMin: 5_000,
    /**
     * A user stops being reported as out of disk space this long after its last `disk_full` error. Devices
     * wait up to two minutes between retries, so by then the user has stopped trying.
     */
    holdMsMax: 300_000,
    /** Limits how many users the node remembers as having got `disk_full` errors. */
    usersMax: 1_000,
  },

  /** Thresholds for the queue of commands that are waiting to be committed. */
  queue: {
    /**
     * With several users, the queue of uncommitted commands may grow to this multiple of its usual limits.
     * The extra room lets users within their quota keep writing after another user has filled the queue.
     */
    sharedFactor: 2,
    /**
     * Keeps a single JSON patch from filling the queue of uncommitted commands. The queue's byte limit also
     * counts the data that a command will generate, such as the whole patched document. For any one command,
     * that data counts as at most this fraction of the limit.
     */
    causedRatioMax: 0.5,
  },

  /**
   * Thresholds at which the protocol servers stop reading from publishers, so that commands need not be
   * rejected.
   */
  backpressure: {
    /**
     * The servers stop reading from publishers when uncommitted commands reach this fraction of their limit
     * on memory.
     */
    startRatio: 0.5,
    /**
     * The servers stop reading from publishers when uncommitted commands use too much of their memory budget.
     * Reading resumes when usage has fallen to this fraction of the budget.
     */
    memoryEndRatio: 0.25,
    /**
     * Reading from publishers pauses while uncommitted commands will create more than this fraction of
     * `--max-topics`. A topic cannot be evicted before it exists, so a larger burst would be rejected.
     */
    newTopicsRatio: 1 / 32,
  },
} as const;
