CREATE TABLE posts (id int PRIMARY KEY, text text, rating real, sentiment real);
