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
import { render } from 'preact';
import { App } from './app';

render(<App />, document.body);
