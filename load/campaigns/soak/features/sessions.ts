/** Persistent sessions at QoS 1 and 2, whose clients change their node every few seconds. They have to get every message, in order. */
import { Crew } from "../../harness/crew.ts";
import type { Feature, Stage } from "../stage.ts";

export async function begin(stage: Stage): Promise<Feature> {
  const { site, random, report, login, anyNode, stretch } = stage;
  const crew = new Crew({
    cluster: site.cluster,
    random,
    report,
    login,
    anyNode,
    stretch: () => stretch ?? stage.throttle.stretch,
    pauseMs: 700 * (stretch ?? 1),
    window: 3,
  });
  await crew.begin();
  crew.wander();
  stage.run(async () => {
    crew.startLoad();
    await stage.rest(Number.POSITIVE_INFINITY);
    await crew.stopLoad();
  });
  return {
    work() {
      const { sessionPublishes, sessionDeliveries, sessionsResumed } = crew.figures;
      return { publishes: sessionPublishes, deliveries: sessionDeliveries, resumed: sessionsResumed };
    },
    figures: () => ({ "repeats at QoS 1": crew.figures.sessionRepeatsAtQos1 }),
    check: () => crew.check(),
  };
}
