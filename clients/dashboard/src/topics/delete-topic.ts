/** Deletes a topic for the Delete buttons. */
import { erasedLettersText } from "../../../../src/base/texts/removals.ts";
import { jangada } from "../api.ts";
import { Outcome, unlessGone } from "../unchanged.ts";

/** Resolves with what to report if the topic was already gone. Its dead letters are erased even then. */
export async function deleteTopic(name: string): Promise<Outcome | undefined> {
  const deletion = jangada.topics.delete(name);
  const unchanged = await unlessGone(deletion, "topic_not_found", `there is no topic ${name}`);
  if (unchanged !== undefined) return unchanged;
  const erased = await deletion;
  return erased && new Outcome(erasedLettersText(name, erased));
}
