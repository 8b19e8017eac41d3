import type { Polled } from './use-poll.ts';

const STATE_NAMES = { loading: 'Loading', live: 'Live', stale: 'Not live', denied: 'No access', invalid: 'Not live' };

export function TopBar({ state }: Pick<Polled<unknown>, 'state'>) {
  return (
    <header class="top" data-tone={state === 'live' || state === 'loading' ? undefined : 'lost'}>
      <svg class="mark" viewBox="0 0 32 32" fill="none" stroke-linecap="round" aria-hidden="true">
        <path class="logs" d="M5 8h22M3 16h22M7 24h22" />
        <path class="rope" d="M12 4v24M21 4v24" />
      </svg>
      <p class="name">
        <strong>raftkv</strong> <small>{location.host}</small>
      </p>
      <p class="connection">
        <span class="beat" aria-hidden="true" />
        {STATE_NAMES[state]}
      </p>
    </header>
  );
}
