import { Transcript } from '../../scenario/transcript.ts';
import { isHarmful, type ViolationKind } from '../../scenario/violations.ts';
import { deletedLine } from './deleted-line.ts';
import { type ClusterEvent, eventsOfCommand, eventsOfStep } from './events.ts';
import { durationMsOf } from './timeline.ts';

/** A command and its transcript output. */
export interface CommandOutput {
  readonly command: string;
  /** Whether the command was rejected instead of executed. `lines` then holds the reason. */
  readonly isRejected: boolean;
  readonly lines: readonly string[];
}

export interface RecordedEvent extends ClusterEvent {
  /** The position of the command during which it happened. */
  readonly commandIndex: number;
  readonly atMs: number;
}

export interface Violation {
  readonly commandIndex: number;
  readonly kind: ViolationKind;
  readonly what: string;
}

/** A cluster, and the record of the commands that it has run. It only moves forward. */
export class Simulation {
  readonly outputs: CommandOutput[] = [];
  readonly events: RecordedEvent[] = [];
  readonly violations: Violation[] = [];
  readonly #transcript: Transcript;
  readonly #deletedLesson: number;

  /** @param deletedLesson the lesson whose line is deleted; 0 for none */
  constructor(commands: readonly string[], deletedLesson: number) {
    this.#deletedLesson = deletedLesson;
    deletedLine.lesson = deletedLesson;
    this.#transcript = new Transcript((step) => {
      this.events.push(...this.#stamp(eventsOfStep(step, this.transcript)));
    });
    for (const command of commands) this.#run(command, command, []);
  }

  /**
   * All simulations share one copy of the code, and even displaying a state machine runs some of it. Each access
   * therefore deletes this simulation's line again.
   */
  get transcript(): Transcript {
    deletedLine.lesson = this.#deletedLesson;
    return this.#transcript;
  }

  /**
   * Returns a simulation of `commands`: this one if they continue its run, which keeps animation cheap, and otherwise a
   * new one. The cluster is deterministic, so both give the same result.
   */
  advancedTo(commands: readonly string[], deletedLesson: number): Simulation {
    const count = this.outputs.length;
    const last = this.outputs.at(-1);
    const extraMs = durationMsOf(commands[count - 1]) - durationMsOf(last?.command);
    const isLonger = last !== undefined && !last.isRejected && durationMsOf(last.command) > 0 && extraMs > 0;
    const unchanged = isLonger ? this.outputs.slice(0, -1) : this.outputs;
    if (deletedLesson !== this.#deletedLesson || unchanged.some(({ command }, i) => command !== commands[i]))
      return new Simulation(commands, deletedLesson);
    if (isLonger) {
      this.outputs.pop();
      this.#run(`run ${extraMs}`, commands[count - 1] ?? '', last.lines);
    }
    for (const command of commands.slice(count)) this.#run(command, command, []);
    return this;
  }

  /** The violations to show from a command on. Once real harm is done, mere warnings are left to the transcript. */
  violationsSince(commandIndex: number): Violation[] {
    const isHarmed = this.violations.some(({ kind }) => isHarmful(kind));
    return this.violations.filter((each) => each.commandIndex >= commandIndex && (!isHarmed || isHarmful(each.kind)));
  }

  /** Runs `part`, the remainder of `command`, whose beginning has already printed `earlierLines`. */
  #run(part: string, command: string, earlierLines: readonly string[]): void {
    const { cluster } = this.transcript;
    const eventCount = this.events.length;
    const inFlight = [...cluster.wire];
    try {
      const lines = this.transcript.run(part);
      // The events and violations of a replaced cluster would be mistaken for those of the new one.
      if (this.transcript.cluster !== cluster) this.events.length = this.violations.length = 0;
      const removed = inFlight.filter((message) => !cluster.wire.includes(message));
      this.events.splice(eventCount, 0, ...this.#stamp(eventsOfCommand(part, removed)));
      for (const { kind, message } of [...this.transcript.violations.values()].slice(this.violations.length))
        this.violations.push({ kind, what: message, commandIndex: this.outputs.length });
      this.outputs.push({ command, isRejected: false, lines: earlierLines.concat(lines) });
    } catch (error) {
      // Even a lesson's own command can fail: a deleted line may have crashed the node that it addresses.
      this.outputs.push({ command, isRejected: true, lines: [error instanceof Error ? error.message : String(error)] });
    }
  }

  #stamp(events: readonly ClusterEvent[]): RecordedEvent[] {
    return events.map((event) => ({ ...event, commandIndex: this.outputs.length, atMs: this.transcript.clock.nowMs }));
  }
}
