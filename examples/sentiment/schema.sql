CREATE TABLE posts (id int PRIMARY KEY, text text, rating double precision, sentiment double precision);
