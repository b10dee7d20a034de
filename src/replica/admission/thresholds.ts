/** The thresholds of admission control. The limits that they refer to are in base/limits. */
import { ALLOWANCES } from "../../base/limits/limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;

export const THRESHOLDS = {
  /** Each ratio is a fraction of a member's memory limit. */
  memory: {
    /** The use up to which each kind of growth is admitted. */
    allowances: ALLOWANCES,
    /** Commands in flight may exceed an allowance by this much, all processes together. */
    inFlightRatio: 0.05,
    /** Commands in flight may exceed a user's quota by this much, all processes together. */
    quotaInFlightRatio: 0.02,
    /** The same for one large command at each member. It is less than a user at its quota leaves free. */
    quotaBurstRatio: 0.08,
    /** A smaller command is admitted while any memory is left. One SUBSCRIBE can be larger than the heap. */
    largeCommandBytes: 4 * MIB,
    /** Clients get this much however large the state is, so that an operator can still connect. */
    clientsRatioMin: ALLOWANCES.connection - ALLOWANCES.passing,
    /** The same for the clients of one user. */
    userClientsRatioMin: 0.025,
    /** A connected client gets this many retained messages even on a full node. */
    shortListLength: 100,
    /** The log reports free memory again only below this, so that a node at its limit does not flood it. */
    recoveredRatio: 0.95,
  },

  disk: {
    /** The margins of a disk allow for this much from each command in flight. */
    smallCommandBytes: 4 * KIB,
    /**
     * The fraction of a user's margin that applies to a command which stores nothing yet. A user at its quota
     * can therefore connect to read and to delete, but cannot fill the disk with wills.
     */
    connectMarginRatio: 0.5,
    /**
     * The copies for which space is set aside in advance, because nothing can refuse them later: those in the
     * old and the new snapshot, and the message that becomes due.
     */
    reservedCopies: { retainedBytes: 2, delayedBytes: 3, willBytes: 3 },
  },

  fullSignal: {
    /** How often the signal is reviewed while it is on. */
    periodMs: 250,
    /**
     * It stays on for this long after a refusal, so that a user at the edge of its quota does not flood the
     * log.
     */
    holdMsMin: 5_000,
    /** It ends this long after the last refusal in any case. Devices back off for up to two minutes. */
    holdMsMax: 300_000,
    /** The longest time between two restarts of silences. */
    restartPeriodMsMax: 60_000,
    /** With more refused users than this, all users count as refused. */
    usersMax: 1_000,
    /** The refused topics whose creators are looked up at one review. */
    topicsPerPeriodMax: 256,
  },

  /** The commands that wait for their commit. */
  queue: {
    /** Users within their quotas are admitted up to this multiple of the limits, which another may exceed. */
    sharedFactor: 2,
    /** The most of the byte limit that one command's effects count as, so that it cannot block all users. */
    causedRatioMax: 0.5,
    /** A user floods the queue if it holds this fraction of it. */
    floodRatio: 0.75,
    /** The weight of a command beside its bytes: roughly the byte limit divided by the command limit. */
    commandBytes: 320,
  },

  /** When the protocol servers stop reading from publishers, so that nothing has to be refused. */
  backpressure: {
    /** It begins at this fraction of the queue's limits, or of the memory for commands in flight. */
    startRatio: 0.5,
    /** Backpressure that is due to memory ends at this fraction. */
    memoryEndRatio: 0.25,
    /** It also begins when more bytes wait than were applied in this time, or deadlines would be missed. */
    queueMs: 2_000,
    /** This many bytes may always wait, which keeps a slow link busy. */
    queueBytesMin: 2 * MIB,
  },
} as const;
