/** What is wrong with a stream, what to do, and the screen that helps. */

import type { Problem } from '../api/types';
import { LevelMark } from '../components/level';
import { Message } from '../components/message';
import { shortShardId, shorten } from '../format';
import { to } from '../router';

function linkOf(stream: string, { Screen: screen, Name: name }: Problem): { href: string; title: string } | null {
  switch (screen) {
    case 'shard':
      return name ? { href: to('streams', stream, 'shards', name), title: `Shard ${shortShardId(name)}` } : null;
    case 'consumers':
    case 'pipes':
      return {
        href: `${to('streams', stream, 'consumers')}${name ? `#${encodeURIComponent(name)}` : ''}`,
        title: name ?? 'Consumers',
      };
    case 'autoscaler':
      return { href: to('streams', stream, 'autoscaler'), title: 'Autoscaler' };
    case 'stream':
      return name ? { href: `${to('streams', stream, 'queues')}#${encodeURIComponent(name)}`, title: name } : null;
  }
}

export function Problems({ stream, problems }: { stream: string; problems: Problem[] }) {
  if (problems.length === 0) return null;
  return (
    <ul class="problems" aria-label="Problems">
      {problems.map((problem) => {
        const link = linkOf(stream, problem);
        return (
          <li key={problem.Text} class={problem.Level}>
            <LevelMark level={problem.Level} />
            <p>
              <b>
                <Message text={shorten(problem.Text)} />
              </b>{' '}
              <span class="muted">
                <Message text={problem.Advice} />
              </span>
            </p>
            {link && <a href={link.href}>{link.title} →</a>}
          </li>
        );
      })}
    </ul>
  );
}
