import './styles/theme.css';
import './styles/base.css';
import './styles/shell.css';
import './styles/parts.css';
import './styles/streams.css';
import './styles/river.css';
import './styles/stream.css';
import './styles/consumers.css';
import './styles/records.css';
import './styles/manage.css';
import { QueryClientProvider } from '@tanstack/preact-query';
import { render } from 'preact';
import { queryClient } from './api/queries';
import { App } from './app';

render(
  <QueryClientProvider client={queryClient}>
    <App />
  </QueryClientProvider>,
  document.body,
);
