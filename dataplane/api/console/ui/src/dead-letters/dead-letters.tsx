/** Shows, replays and discards the dead letters of a pipe or a queue. */

import { useRef, useState } from 'preact/hooks';
import { refreshAll } from '../api/queries';
import { Dialog, Failure } from '../components/dialog';
import { count, plural } from '../format';
import { LetterTable } from './letter-table';
import type { Choice, Source, Verb } from './source';
import { useLetters } from './use-letters';

/** No further page is read after this many letters. One call takes at most 1,000 IDs. */
const SHOWN_MAX = 500;

type Props = { source: Source };

/** The number of all dead letters. Null if it is unknown. */
const totalOf = (source: Source): number | null => (source.mayHaveUncounted ? null : source.count);

export function DeadLetters({ source }: Props) {
  const [isOpen, setOpen] = useState(false);
  if (!isOpen && totalOf(source) === 0) return null;
  return (
    <div class="dead-letters">
      <div class="row">
        <button type="button" class="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? 'Close dead letters' : `Show ${source.count ? plural(source.count, 'dead letter') : 'dead letters'}`}
        </button>
        <span class="muted">{source.note}</span>
      </div>
      {isOpen && <List source={source} />}
    </div>
  );
}

type Question = { verb: Verb; choice: Choice };

function List({ source }: Props) {
  const { letters, hasMore, activity, report, failure, list } = useLetters(source);
  const [marked, setMarked] = useState<ReadonlySet<string>>(new Set());
  const [question, setQuestion] = useState<Question | null>(null);
  const status = useRef<HTMLParagraphElement>(null);
  const isConfirmed = useRef(false);
  const selected = letters.map((letter) => letter.id).filter((id) => marked.has(id));
  const isBusy = activity !== null;

  const ask = (verb: Verb, label: string, choice: Choice) => {
    const isEmpty = choice === 'all' ? letters.length === 0 : choice.length === 0;
    return <Button key={verb} label={label} isOff={isBusy || isEmpty} onClick={() => setQuestion({ verb, choice })} />;
  };
  const read = (how: () => Promise<void>) => () => {
    list.forgetFailure();
    void how();
  };
  const confirm = async ({ verb, choice }: Question) => {
    isConfirmed.current = true;
    setMarked(new Set());
    void list.perform(verb, choice).then(refreshAll);
  };
  const closeQuestion = () => {
    setQuestion(null);
    // The button that had the focus may leave the page with its letter.
    if (isConfirmed.current) status.current?.focus();
    isConfirmed.current = false;
  };
  return (
    <>
      {source.verbs.length === 0 ? (
        <p class="muted">You may not replay or discard these dead letters.</p>
      ) : (
        <div class="row verbs">
          {source.verbs.map((verb) => ask(verb, `${verb} selected`, selected))}
          {selected.length > 0 && <span class="muted">{count(selected.length)} selected</span>}
          <span class="row end">{source.verbs.map((verb) => ask(verb, `${verb} all`, 'all'))}</span>
        </div>
      )}
      <div class="row report">
        <p ref={status} role="status" tabIndex={-1}>
          {report}
        </p>
        {source.isStoppable && isBusy && activity !== 'Read' && <Button label="Stop" isQuiet onClick={() => list.stop()} />}
      </div>
      {failure && <Failure message={failure} />}
      {letters.length > 0 && (
        <LetterTable
          letters={letters}
          timeTitle={source.timeTitle}
          selection={source.verbs.length > 0 ? { ids: marked, onChange: setMarked } : null}
          actionsOf={(letter) => source.verbs.map((verb) => ask(verb, verb, [letter.id]))}
        />
      )}
      <div class="row">
        <span class="muted">
          {activity === 'Read' ? 'Reading…' : !failure && extentOf(letters.length, hasMore, totalOf(source))}
        </span>
        {!isBusy && !failure && !hasMore && (source.count ?? 0) > letters.length && (
          <span class="text-Warning">The server counts {count(source.count ?? 0)}. The others are new, or another reader has them.</span>
        )}
        {hasMore && letters.length < SHOWN_MAX ? (
          <Button label="Show more" isQuiet isOff={isBusy} onClick={read(() => list.showMore())} />
        ) : (
          <Button label="Refresh" isQuiet isOff={isBusy} onClick={read(() => list.refresh())} />
        )}
      </div>
      {question && (
        <Dialog
          title={titleOf(question, source)}
          action={question.verb}
          onClose={closeQuestion}
          onConfirm={() => confirm(question)}
        >
          <p>{source.consequences[question.verb]}</p>
          {question.choice === 'all' && (
            <p>
              This includes the dead letters that the list does not show, and those that arrive until you confirm.
              {source.mayHaveUncounted && !!source.count && ` The pipe has at least ${count(source.count)} now.`}
            </p>
          )}
          {question.choice === 'all' && source.isStoppable && <p>This page does the work, so keep it open. You can stop it.</p>}
          {question.verb === 'Replay' && source.replayWarning && <p class="text-Warning">{source.replayWarning}</p>}
        </Dialog>
      )}
    </>
  );
}

type ButtonProps = { label: string; isQuiet?: boolean; isOff?: boolean; onClick: () => void };

/** It is never `disabled`, because it would lose the focus. */
const Button = ({ label, isQuiet = false, isOff = false, onClick }: ButtonProps) => (
  <button type="button" class={isQuiet ? 'button quiet' : 'button'} aria-disabled={isOff} onClick={isOff ? undefined : onClick}>
    {label}
  </button>
);

function extentOf(shown: number, hasMore: boolean, total: number | null): string {
  if (!hasMore) return shown === 0 ? 'No dead letter is visible.' : `${plural(shown, 'dead letter')}.`;
  const extent = `${count(shown)} of ${total !== null && total > shown ? count(total) : 'the'} dead letters.`;
  return shown < SHOWN_MAX ? extent : `${extent} Replay or discard some to see further ones.`;
}

function titleOf({ verb, choice }: Question, source: Source): string {
  const { name } = source;
  const total = totalOf(source);
  if (choice !== 'all') return `${verb} ${plural(choice.length, 'dead letter')} of ${name}?`;
  return `${verb} all ${total !== null && total > 1 ? `${count(total)} ` : ''}dead letters of ${name}?`;
}
